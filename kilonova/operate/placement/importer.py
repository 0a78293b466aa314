"""Implements `kilonova placement import`, which copies an OpenStack Placement database into Kilonova's.

The source is read in one snapshot, and everything is written in one transaction. If an import is interrupted, or if its
result differs from the source, the local database is left unchanged. A repeated import writes only differences. It
deletes objects that a previous import created and that the source no longer has (see `last_import`). Objects that
others created or changed locally are only touched with --overwrite or --merge.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any, Final

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict
from kilonova.operate.placement import (
    import_consumers,
    import_inventories,
    import_providers,
    import_source,
    import_verification,
    integrity_check,
    last_import,
)
from kilonova.operate.placement.import_source import ImportSource, Provider
from kilonova.operate.placement.import_target import ImportTarget, remove_names, sync_names
from kilonova.operate.placement.import_verification import Comparison
from kilonova.operate.placement.last_import import ImportRecord
from kilonova.placement.store import change_log
from kilonova.placement.store.claims import IncompleteConsumer
from kilonova.placement.store.db_sync import REVISIONS
from kilonova.placement.store.transactions import Transaction, Writer
from kilonova.sql import connectivity, external_database, migrate
from kilonova.sql.engine import Database

_ATTEMPTS: Final = 3
_MAX_NAMES: Final = 3

Progress = Callable[[str, int, int], None]
"""Called with the kind of the imported objects, the number that is done, and the total."""


class LocalProvidersExist(Conflict):
    """The local database has resource providers that did not come from the source."""

    code = "providers_made_here"
    message = (
        "This database has {count} providers that did not come from the source ({names}):"
        " keep them with --merge, or delete them with --overwrite."
    )


class LocalChangesExist(Conflict):
    """The local database has changed since the last import."""

    code = "changed_since_import"
    message = (
        "This database has changed since the last import ({count} transactions), so it may be in service:"
        " replace its contents with --overwrite, or use --merge to keep the providers that only it has."
    )


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """Options of a Placement import.

    merge: keep providers that were created locally.
    overwrite: discard all local changes.
    dry_run: roll back at the end.
    incomplete: the project and user for consumers that have no record.
    """

    merge: bool = False
    overwrite: bool = False
    dry_run: bool = False
    incomplete: IncompleteConsumer = field(default_factory=IncompleteConsumer)


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The result of a Placement import.

    compared: counts and sums in both databases.
    done: number of rows by (table, action).
    notes: sentences about rows that were skipped or altered.
    written: whether the import was committed.
    """

    compared: list[Comparison]
    done: Mapping[tuple[str, str], int]
    notes: list[str]
    written: bool

    @property
    def equal(self) -> bool:
        """Whether both databases have the same contents."""
        return all(row.source == row.here for row in self.compared)


class _Rollback(Exception):
    """Raised to roll back the transaction."""

    def __init__(self, outcome: ImportResult) -> None:
        self.outcome = outcome


def run(database: Database, address: str, options: ImportOptions, progress: Progress) -> ImportResult:
    """Import the OpenStack Placement database at `address`. Nothing changes unless the result is `written`.

    Raises LocalProvidersExist, LocalChangesExist, SourceUnusable or ProviderNameConflict if the data cannot be
    imported; AddressUnusable, DatabaseUnreachable or DatabaseRejected on database errors; and the errors of
    `migrate.require` if the local schema is not up to date.
    """
    with connectivity.translate_errors(database):
        migrate.require(database, REVISIONS)
    with external_database.open_snapshot(address) as connection:
        origin = import_source.open_source(connection)

        def work(transaction: Transaction) -> ImportResult:
            record = last_import.load(transaction.connection) if recorded else ImportRecord({}, None)
            return _import(transaction, origin, record, options, progress)

        with connectivity.translate_errors(database):
            if not options.dry_run:
                last_import.prepare(database)
            recorded = last_import.exists(database)
            try:
                return Writer(database, retries=_ATTEMPTS).run(work)
            except _Rollback as rolled_back:
                return rolled_back.outcome


def _import(
    transaction: Transaction, origin: ImportSource, record: ImportRecord, options: ImportOptions, progress: Progress
) -> ImportResult:
    target = ImportTarget(transaction)
    total = change_log.read_total(transaction.connection)
    source_providers = import_source.read_providers(origin)
    local_only = _find_providers_to_keep(target, source_providers, record, total, options)
    sync_names(target, origin)
    local_only_ids = [row.id for uuid, row in import_providers.load_local(target).items() if uuid in local_only]
    local_consumers = import_consumers.find_local_only(target, origin, local_only_ids)
    ids = import_providers.sync(target, source_providers, local_only)
    _import_provider_details(target, origin, ids, progress)
    _import_consumers(target, origin, ids, options, progress)
    import_consumers.remove_missing(target, origin, local_consumers)
    remove_names(target, origin, record.names)
    integrity_check.recompute_used(transaction)
    outcome = ImportResult(
        import_verification.compare(origin, transaction.connection, local_only_ids, local_consumers),
        Counter({key: count for key, count in target.done.items() if count}),
        import_verification.describe_skipped(origin),
        not options.dry_run,
    )
    if options.dry_run or not outcome.equal:
        raise _Rollback(ImportResult(outcome.compared, outcome.done, outcome.notes, written=False))
    names: dict[str, Any] = {
        "provider": [provider.uuid for provider in source_providers],
        **{kind: [name for name, _ in import_source.read_names(origin, kind)] for kind in ("class", "trait")},
    }
    last_import.save(transaction.connection, record, names, total + bool(transaction.touched))
    return outcome


def _find_providers_to_keep(
    target: ImportTarget, source_providers: list[Provider], record: ImportRecord, total: int, options: ImportOptions
) -> set[str]:
    """Return the UUIDs of the local providers to keep although the source lacks them.

    Raises LocalProvidersExist or LocalChangesExist if there is local data and neither --merge nor --overwrite is given.
    """
    if options.overwrite:
        return set()
    known = {provider.uuid for provider in source_providers} | record.names.get("provider", set())
    local_only = {uuid: row.name for uuid, row in import_providers.load_local(target).items() if uuid not in known}
    if options.merge:
        return set(local_only)
    if local_only:
        names = sorted(local_only.values())
        listed = ", ".join(names[:_MAX_NAMES]) + (", …" if len(names) > _MAX_NAMES else "")
        raise LocalProvidersExist(count=len(names), names=listed)
    if record.transactions is not None and record.transactions != total:
        raise LocalChangesExist(count=total - record.transactions)
    return set()


def _import_provider_details(
    target: ImportTarget, origin: ImportSource, ids: Mapping[int, int], progress: Progress
) -> None:
    order, size = list(ids), import_inventories.BATCH
    for start in range(0, len(order), size):
        import_inventories.sync(target, origin, ids, order[start : start + size])
        progress("providers", min(start + size, len(order)), len(order))


def _import_consumers(
    target: ImportTarget, origin: ImportSource, ids: Mapping[int, int], options: ImportOptions, progress: Progress
) -> None:
    default_owner = (options.incomplete.project_id, options.incomplete.user_id)
    total, done = import_verification.count_allocations(origin), 0
    for page in import_source.iter_consumer_pages(origin, default_owner):
        done += import_consumers.sync(target, origin, ids, page)
        progress("allocations", done, total)
