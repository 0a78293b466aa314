"""`kilonova placement audit` and `heal`: find and repair errors in Placement's database and in servers' allocations.

The first check examines Placement's database alone. The second check compares Placement's consumers with the servers in
the Compute API, which it finds in the catalogue. It makes its repairs through Placement's API. With another Placement,
such as OpenStack's, only the second check runs, and it also reads through the API.

The exit code is 0 without errors, 1 if errors remain, and 2 if the checks could not finish. --exit-codes selects the
exit codes of the equivalent `nova-manage` commands instead.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import field
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import config_options, table_output
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells
    from kilonova.cmd.support.operator_clients import CloudClients
    from kilonova.operate.allocation_audit import AllocationAuditor, FirstPass, Mismatch
    from kilonova.operate.placement.allocations_by_host import ConsumerAllocations
    from kilonova.operate.placement.integrity_check import Finding
    from kilonova.sql.engine import Database

    Pages = Iterator[list[ConsumerAllocations]]
    Services = CloudClients | str | KilonovaError
    """The cloud's clients; or why there are none, as a text if the database can be checked alone."""

COLUMNS: Final = ("Check", "Result", "Subject", "Found", "Done")
_AGE: Final = 600.0
_PAUSE: Final = 5.0
_EXIT_USAGE: Final = 127
_DONE, _WOULD = "repaired", "would be repaired"
_LIMIT_REACHED: Final = "--max-count is reached"


def configure(parser: argparse.ArgumentParser, *, fix: bool) -> None:
    """Add the options of `placement audit`, or with `fix` those of `placement heal`, which repairs by default."""
    add = parser.add_argument
    if fix:
        add("--dry-run", action="store_true", help="show what would be repaired, and change nothing")
        add("--force", action="store_true", help="with --consumer: also repair the findings `host` and `amount`")
        parser.set_defaults(fix=True)
    else:
        add("--fix", action="store_true", help="also repair the problems found, like `placement heal`")
        parser.set_defaults(dry_run=False, force=False)
    text = "run only this check and its repairs; repeatable"
    add("--check", action="append", default=[], metavar="CHECK", help=text)
    add("--consumer", metavar="UUID", help="check only this server or consumer")
    add("--provider", metavar="UUID", help="check only consumers with allocations on this provider")
    add("--cell", metavar="UUID", help="check only the servers of this cell; needs Kilonova's [api_database]")
    add("--max-count", type=_parse_positive_int, metavar="N", help="maximum number of repairs")
    text = "use the exit codes of `nova-manage placement` audit or heal_allocations (default %(default)s)"
    add("--exit-codes", choices=tuple(EXIT_CODES), default="kilonova", help=text)
    add("--only-database", action="store_true", help="check only Placement's database; do not compare with servers")
    add("--os-cloud", metavar="NAME", help="an administrator's entry of clouds.yaml, to list servers")
    add("--region", metavar="NAME", help="region of the endpoints (default: from credentials, or any)")
    text = "skip consumers and servers younger than this many seconds (default %(default)g)"
    add("--age", type=config_options.parse_seconds, default=_AGE, metavar="SECONDS", help=text)
    text = "seconds before a suspected problem is checked again (default %(default)g)"
    add("--pause", type=config_options.parse_seconds, default=_PAUSE, metavar="SECONDS", help=text)


def run(arguments: argparse.Namespace, conf: Any, compute_conf: Any, missing: KilonovaError | None) -> int:
    """Run the checks, repair errors if requested, and print the findings. Raises `missing` if nothing can be checked.

    conf, compute_conf: the same files, read as Placement's and as Compute's configuration.
    missing: the error that says that the configuration has no Placement database.
    """
    from kilonova.conf import database_urls

    if problem := _find_usage_error(arguments, compute_conf):
        print(f"kilonova: {problem}", file=sys.stderr)
        return _EXIT_USAGE if arguments.exit_codes == "heal_allocations" else 2
    services, report = _open_cloud(arguments, compute_conf), _create_report(arguments)
    if missing is not None and arguments.exit_codes == "kilonova" and isinstance(services, str):
        raise missing
    database = None if missing is not None else database_urls.open_database(conf, "placement_database")
    try:
        if missing is not None and arguments.only_database:
            raise missing
        _check(arguments, compute_conf, database, services, report)
    except KilonovaError as error:
        report.failure = error.text
    finally:
        if database is not None:
            database.dispose()
    return report.show(arguments.format)


def _find_usage_error(arguments: argparse.Namespace, conf: Any) -> str | None:
    """Return the reason why --check, --force or --cell cannot be used. Raises the errors of the API database."""
    from kilonova.operate import allocation_audit
    from kilonova.operate.placement import integrity_check

    checks = (*integrity_check.CHECKS, *allocation_audit.CHECKS)
    if unknown := [name for name in arguments.check if name not in checks]:
        return f"There is no check {to_printable(', '.join(unknown))}. Choose from {', '.join(checks)}."
    if arguments.force and not arguments.consumer:
        return "--force needs the id of a server."
    if arguments.cell and arguments.consumer:
        return "--cell cannot be combined with the id of a server."
    if arguments.cell:
        with _open_cells(conf) as cells:
            if all(cell.uuid != arguments.cell for cell in cells.list_all()):
                return f"There is no cell with the id {to_printable(arguments.cell)}."
    return None


@contextmanager
def _open_cells(conf: Any) -> Iterator[Cells]:
    """Open Compute's API database, which knows the cell of each server."""
    from kilonova.cmd.support.database_actions import open_cells
    from kilonova.conf import database_urls
    from kilonova.db.schema_sync import require_api
    from kilonova.sql import connectivity

    api = database_urls.open_database(conf, "api_database")
    try:
        with connectivity.translate_errors(api):
            require_api(api)
            with open_cells(conf, api) as cells:
                yield cells
    finally:
        api.dispose()


def _open_cloud(arguments: argparse.Namespace, conf: Any) -> Services:
    from kilonova.cmd.support import operator_clients

    try:
        return "--only-database." if arguments.only_database else operator_clients.open_cloud(arguments, conf)
    except KilonovaError as error:
        return error


def _check(
    arguments: argparse.Namespace, conf: Any, database: Database | None, services: Services, report: AuditReport
) -> None:
    """Check the database if it is Kilonova's, and then compare with the servers. Raises what prevents either."""
    from kilonova.sql import connectivity

    if database is not None:
        connectivity.wait(database, arguments.wait, report=config_options.print_notice)
    with nullcontext() if database is None else connectivity.translate_errors(database):
        if database is None or not _can_check(database, services, report):
            database = None
            report.notes.append("No database was checked: Placement's API does not use one of Kilonova's that is here.")
        elif not (arguments.consumer or arguments.provider or arguments.cell):
            _check_database(database, report)  # even if it seems unused: the API omits the providers of a damaged tree
        if isinstance(services, KilonovaError):
            raise services
        if not isinstance(services, str):
            _check_servers(arguments, conf, _read_allocations(conf, database, services, report), services, report)
        elif report.codes == "kilonova" or arguments.only_database:
            report.notes.append(f"Servers were not compared: {services}")
        else:
            report.failure = f"Servers were not compared: {services}"


def _can_check(database: Database, services: Services, report: AuditReport) -> bool:
    """Return whether the database has this release's tables. If not, raise its error, unless it is unused."""
    from kilonova.placement.store.db_sync import REVISIONS
    from kilonova.sql import migrate

    try:
        migrate.require(database, REVISIONS)
    except KilonovaError:
        if isinstance(services, str | KilonovaError):
            raise
        revision = migrate.get_revision(database)
        is_ours = revision not in (None, migrate.INCOMPLETE) and not migrate.is_openstack_revision(revision)
        if is_ours and _is_in_use(database, services, report):
            raise
        return False
    return True


def _is_in_use(database: Database, services: CloudClients, report: AuditReport) -> bool:
    """Return whether the cloud's Placement uses the database. If it does not answer, one with providers counts."""
    from kilonova.clients.rest import RemoteForbidden, RemoteUnavailable
    from kilonova.operate.placement import database_in_use

    try:
        return database_in_use.is_served_by(database, services.placement)
    except (RemoteUnavailable, RemoteForbidden) as error:  # a damaged database may be the cause
        if not database_in_use.read_generations(database):
            raise
        report.notes.append(f"It is not known whether Placement uses this database: {error.text}")
        return True


def _read_allocations(conf: Any, database: Database | None, services: CloudClients, report: AuditReport) -> Pages:
    """Return the consumers, from the database if it is in use, else from the API. Raises RegionsDiffer."""
    from kilonova.operate.placement import allocations_by_host, allocations_from_api, database_in_use

    if database is not None and _is_in_use(database, services, report):
        if conf.placement.endpoint_override:  # the credentials may select the Compute API of another region
            allocations_from_api.require_same_region(database_in_use.read_generations(database), services.compute)
        return allocations_by_host.iter_pages(database)
    if database is not None:
        report.notes.append("Allocations were read through Placement's API, whose providers are not the database's.")
    return allocations_from_api.iter_pages(services.placement_rest, services.compute)


def _create_report(arguments: argparse.Namespace) -> AuditReport:
    report = AuditReport(arguments.fix, arguments.dry_run, limit=arguments.max_count, codes=arguments.exit_codes)
    report.wants = lambda finding: not arguments.check or finding.check in arguments.check
    return report


@dataclass
class AuditReport:
    """The problems that one audit of Placement found, and the repairs that it made.

    failure: why the checks could not finish.
    unknown: the message if the server or provider that was named does not exist.
    limit: maximum number of repairs.
    codes: the set of exit codes to use, a key of EXIT_CODES.
    wants: a filter that selects the problems to report.
    """

    fix: bool
    dry_run: bool
    rows: list[tuple[str, str, str, str, str]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    failure: str = ""
    unknown: str = ""
    wrong: int = 0
    repaired: int = 0
    planned: int = 0
    beyond: int = 0
    limit: int | None = None
    codes: str = "kilonova"
    wants: Callable[[Finding], bool] = lambda _finding: True

    def add(self, finding: Finding, mend: Callable[[], str], *, can: bool = True) -> None:
        """Record a problem that the audit found, and repair it if repairs were requested.

        mend: a function that performs the repair. It returns "" on success, otherwise the reason for the failure.
        can: whether a repair is possible; only --dry-run shows this.
        """
        if not self.wants(finding):
            return
        done = ""
        if not finding.warning:
            self.wrong += 1
            if self.fix:
                done = (self._plan_repair() if can else "") if self.dry_run else self._repair(mend)
        result = "Warning" if finding.warning else "Wrong"
        self.rows.append((finding.check, result, finding.subject, finding.text, done))

    def show(self, form: str) -> int:
        """Print the findings and return the exit code."""
        table_output.show(COLUMNS, self.rows, form, empty="")
        for note in self.notes:
            config_options.print_notice(note)
        if self.failure:
            print(f"kilonova: {self.failure}", file=sys.stderr)
        else:
            config_options.print_notice(self._format_summary())
        return EXIT_CODES[self.codes](self)

    def _plan_repair(self) -> str:
        self.planned += 1
        return _WOULD if self.limit is None or self.planned <= self.limit else f"left: {_LIMIT_REACHED}"

    def _repair(self, mend: Callable[[], str]) -> str:
        if self.limit is not None and self.repaired >= self.limit:
            self.beyond += 1
            return f"left: {_LIMIT_REACHED}"
        reason = mend()
        self.repaired += not reason
        return f"left: {reason}" if reason else _DONE

    def _format_summary(self) -> str:
        if not self.wrong:
            return self.unknown or "No problems found."
        return f"{self.wrong} wrong, {self.repaired} repaired." if self.fix else f"{self.wrong} wrong."


def _get_exit_code(report: AuditReport) -> int:
    if report.failure:
        return 2
    return 1 if report.wrong > report.repaired else 0


def _get_audit_exit_code(report: AuditReport) -> int:
    """Return the exit code of `nova-manage placement audit`.

    1 for a failure, 0 without findings, 3 if findings remain, 4 if all were repaired.
    """
    if report.failure:
        return 1
    if not report.wrong:
        return 0
    return 4 if report.repaired == report.wrong else 3


def _get_heal_exit_code(report: AuditReport) -> int:
    """Return the exit code of `nova-manage placement heal_allocations`.

    255 for a failure, 3 if a repair failed, 1 if --max-count was reached first, 4 without findings.
    """
    if report.failure:
        return 255
    if report.dry_run:
        return 0 if report.wrong else 4
    if report.wrong - report.repaired > report.beyond:
        return 3
    return 1 if report.beyond else 0 if report.repaired else 4


EXIT_CODES: Final[dict[str, Callable[[AuditReport], int]]] = {
    "kilonova": _get_exit_code,
    "audit": _get_audit_exit_code,
    "heal_allocations": _get_heal_exit_code,
}


def _check_database(database: Database, report: AuditReport) -> None:
    from kilonova.operate.placement import integrity_check
    from kilonova.placement.store.transactions import Writer

    writer = Writer(database)

    def mend(finding: Finding) -> str:
        return "" if integrity_check.repair(writer, finding) else "it has to be changed through the API"

    for finding in list(integrity_check.audit(database)):
        report.add(finding, lambda finding=finding: mend(finding), can=bool(finding.key))  # type: ignore[misc]


def _check_servers(
    arguments: argparse.Namespace, conf: Any, pages: Pages, services: CloudClients, report: AuditReport
) -> None:
    """Compare servers with their allocations, and confirm each difference after a pause.

    Surplus allocations are deleted first, which makes room for missing ones.
    """
    from kilonova.operate import allocation_audit

    age = timedelta(seconds=arguments.age)
    cloud = allocation_audit.AllocationAuditor(services.servers, services.placement, age, force=arguments.force)
    first_pass = cloud.find_mismatches(pages)
    report.notes += _describe_coverage(first_pass, arguments.age)
    first_pass.suspects = [candidate for candidate in first_pass.suspects if _matches_filters(arguments, candidate)]
    if arguments.cell:
        first_pass.suspects = _filter_by_cell(conf, arguments.cell, first_pass.suspects)
    if not first_pass.suspects:
        report.unknown = _describe_unknown_id(arguments, services)
    for suspect in _recheck(cloud, first_pass, arguments.pause):
        report.add(suspect.finding, lambda suspect=suspect: cloud.repair(suspect), can=cloud.can_repair(suspect))  # type: ignore[misc]


def _describe_unknown_id(arguments: argparse.Namespace, services: CloudClients) -> str:
    """Return a message if --consumer or --provider names nothing, so that nothing was checked; otherwise ""."""
    from kilonova.clients.placement import ProviderNotFound
    from kilonova.clients.rest import RemoteUnavailable

    consumer, placement = arguments.consumer, services.placement
    try:
        if arguments.provider:
            placement.get_provider_allocations(arguments.provider)
        if consumer and not (services.servers.show(consumer) or placement.get_allocations(consumer)["allocations"]):
            return f"There is no server or consumer with the id {to_printable(consumer)}."
    except ProviderNotFound:
        return f"There is no resource provider with the id {to_printable(arguments.provider)}."
    except RemoteUnavailable:
        pass  # the result from the database is still valid
    return ""


def _filter_by_cell(conf: Any, cell: str, suspects: list[Mismatch]) -> list[Mismatch]:
    from kilonova.db.queries import build_requests

    with _open_cells(conf) as cells:
        mappings = [build_requests.get_mapping(cells.api, suspect.consumer) for suspect in suspects]
    return [row for row, mapping in zip(suspects, mappings, strict=True) if mapping and mapping.cell_uuid == cell]


def _matches_filters(arguments: argparse.Namespace, suspect: Mismatch) -> bool:
    if arguments.check and suspect.check not in arguments.check:
        return False
    if arguments.consumer and suspect.consumer != arguments.consumer:
        return False
    allocations = suspect.allocations
    return not arguments.provider or (allocations is not None and arguments.provider in allocations.by_provider())


def _recheck(cloud: AllocationAuditor, first_pass: FirstPass, pause: float) -> Iterator[Any]:
    if first_pass.suspects:
        clock.sleep(pause)
        yield from cloud.confirm(first_pass.suspects)


def _describe_coverage(first_pass: FirstPass, age: float) -> list[str]:
    notes = [f"Consumers were compared with {first_pass.servers} servers."]
    if first_pass.others:
        notes.append(f"{first_pass.others} consumers of other types than INSTANCE and MIGRATION were skipped.")
    if first_pass.too_new:
        notes.append(f"{first_pass.too_new} consumers and servers younger than {age:g} seconds were skipped.")
    return notes


def _parse_positive_int(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return int(text)
