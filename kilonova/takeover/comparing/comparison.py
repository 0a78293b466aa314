"""Compares what Nova's APIs show with what Kilonova's show of the copy, for every server and setting.

Nova runs meanwhile. So after differences the copy is brought up to date, and their subjects are compared again.
"""

from __future__ import annotations

import queue
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import field, replace
from fnmatch import fnmatchcase
from functools import partial
from typing import Final

from kilonova.clients.rest import RemoteUnavailable
from kilonova.core import clock
from kilonova.core.concurrency.pool import Pool
from kilonova.core.data_classes import dataclass
from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.comparing import differences
from kilonova.takeover.comparing.api_reader import ApiReader, Responses, is_metadata
from kilonova.takeover.comparing.differences import ABSENT, Acceptance, Difference
from kilonova.takeover.importing.importer import Progress
from kilonova.takeover.problems import Report, TakeoverRefused

_ROUNDS: Final = 3
_MAX_CACHE_SECONDS: Final = 60
_Read = Callable[[ApiReader], Responses]


@dataclass
class Result:
    """The result of a comparison.

    compared: the number of subjects by kind.
    explained: the number of differences by (field, reason).
    unexplained: the other differences, sorted by subject.
    unused: the acceptances that have covered no difference.
    """

    compared: Counter[str] = field(default_factory=Counter)
    explained: Counter[tuple[str, str]] = field(default_factory=Counter)
    unexplained: list[Difference] = field(default_factory=list)
    unused: list[Acceptance] = field(default_factory=list)


def _list_fields(found: Sequence[Difference]) -> set[tuple[str, str]]:
    return {(row.subject, row.field) for row in found}


def _has_failed(nova: Responses, name: str) -> bool:
    """Return whether a field is in a response that Nova could not make, or below such a folder of the EC2 metadata."""
    failed = [key for key, body in nova.items() if body == {"status": 500} and key != "server"]
    return any(name == key or name.startswith(key if key.endswith("/") else f"{key}.") for key in failed)


class Comparison:
    """One comparison. Raises TakeoverRefused unless the readers are of Nova and of the copy, and their errors.

    workers: how many subjects are read at once.
    """

    def __init__(
        self, nova: ApiReader, kilonova: ApiReader, accepted: Sequence[Acceptance], workers: int, progress: Progress
    ) -> None:
        (version, nova_is_copy), (_, is_copy) = nova.identify(), kilonova.identify()
        if nova_is_copy:
            raise TakeoverRefused(reason=f"{nova.compute.url('')} is Kilonova's API, and not Nova's.")
        if not is_copy:
            raise TakeoverRefused(
                reason=f"{kilonova.compute.url('')} does not serve the copy. Start Kilonova's APIs with the file"
                " of --into."
            )
        self._readers = replace(nova, version=version), replace(kilonova, version=version)
        self._accepted, self._workers, self._progress = accepted, workers, progress
        self._owners: dict[str, _Read] = {}
        self._result = Result(unused=list(dict.fromkeys(accepted)))
        self._deleted: set[str] = set()
        self._repairs: dict[str, list[tuple[str, str]]] = {}

    def run(self, api: Database, catch_up: Callable[[], Report], placement_url: str) -> Result:
        """Compare, and store the result and the APIs' URLs for the last pass. catch_up: runs a pass of the import."""
        self._note_repairs(catch_up())
        nova, copy = self._readers
        existing = {*nova.list_servers(deleted=False), *copy.list_servers(deleted=False)}
        self._deleted = set(copy.list_servers(deleted=True))
        with suppress(RemoteUnavailable):  # one damaged row of a deleted server makes Nova fail to list any
            self._deleted.update(nova.list_servers(deleted=True))
        servers = existing | self._deleted
        subjects: dict[str, _Read] = {
            f"server {uuid}": partial(ApiReader.read_server, server=uuid) for uuid in sorted(servers)
        }
        found = self._compare_subjects(subjects, first=True)
        subjects |= self._owners
        found += self._compare_subjects(dict(self._owners), first=True) + self._compare_collections(first=True)
        previous: list[Difference] = []
        for _ in range(_ROUNDS - 1):
            if _list_fields(found) <= _list_fields(previous):
                break
            seconds = max(reader.cache_seconds for reader in self._readers)
            if seconds <= _MAX_CACHE_SECONDS and any(is_metadata(row.field) for row in found):
                clock.sleep(seconds)
            self._note_repairs(catch_up())
            previous = found
            differing = {difference.subject for difference in found}
            found = self._compare_subjects(
                {name: subjects[name] for name in sorted(differing & subjects.keys())}, first=False
            )
            if differing - subjects.keys():
                found += [row for row in self._compare_collections(first=False) if row.subject in differing]
        self._result.unexplained = sorted(found, key=lambda row: row.subject)
        with api.write() as connection:
            summary = {"unexplained": len(found), "nova_urls": [nova.compute.url("/"), nova.metadata_url]}
            records.write_fact(connection, records.COMPARISON, summary | {"placement_url": placement_url})
        return self._result

    def _note_repairs(self, report: Report) -> None:
        self._repairs = {}
        for repair in report.repairs:
            for subject, pattern in repair.explains:
                self._repairs.setdefault(subject, []).append((pattern, repair.what))

    def _compare_collections(self, *, first: bool) -> list[Difference]:
        nova, kilonova = (reader.read_collections() for reader in self._readers)
        names = sorted(nova.keys() | kilonova.keys())
        return [row for name in names for row in self._compare(name, nova.get(name, {}), kilonova.get(name, {}), first)]

    def _compare_subjects(self, subjects: dict[str, _Read], *, first: bool) -> list[Difference]:
        found: list[Difference] = []
        for done, (name, (nova, kilonova)) in enumerate(self._read_all(subjects), 1):
            if server := nova.get("server", {}).get("server"):
                self._owners[f"project {server['tenant_id']}"] = partial(
                    ApiReader.read_project, project=server["tenant_id"]
                )
                self._owners[f"user {server['user_id']}"] = partial(ApiReader.read_user, user=server["user_id"])
            found += self._compare(name, nova, kilonova, first)
            self._progress("compared" if first else "compared again", done, len(subjects))
        return found

    def _read_all(self, subjects: dict[str, _Read]) -> Iterator[tuple[str, list[Responses]]]:
        """Yield both deployments' responses for each subject. Only as many are read ahead as there are workers."""
        pool, waiting, running = Pool("compare", self._workers), list(reversed(subjects)), 0
        results: queue.SimpleQueue[tuple[str, list[Responses] | Exception]] = queue.SimpleQueue()

        def read(name: str) -> None:
            try:
                results.put((name, [subjects[name](reader) for reader in self._readers]))
            except Exception as error:
                results.put((name, error))

        try:
            while waiting or running:
                while waiting and running < self._workers:
                    pool.submit(read, waiting.pop())
                    running += 1
                (name, result), running = results.get(), running - 1
                if isinstance(result, Exception):
                    raise result
                yield name, result
        finally:
            pool.close()

    def _compare(self, subject: str, nova: Responses, kilonova: Responses, first: bool) -> Iterator[Difference]:
        self._result.compared[subject.partition(" ")[0]] += first
        for name in sorted(nova.keys() | kilonova.keys()):
            for difference in differences.compare(subject, name, nova.get(name, ABSENT), kilonova.get(name, ABSENT)):
                if (reason := self._explain(difference, nova)) is None:
                    yield difference
                else:
                    self._result.explained[difference.field, reason] += first

    def _explain(self, difference: Difference, nova: Responses) -> str | None:
        """Return why a difference is expected or accepted, or None. nova: all its responses about the subject."""
        if reason := differences.explain(difference):
            return reason
        for subject in (difference.subject, f"{difference.subject.partition(' ')[0]} *"):
            for pattern, what in self._repairs.get(subject, ()):
                if fnmatchcase(difference.field, pattern):
                    return f"Repaired: {what}"
        if _has_failed(nova, difference.field):
            return "Nova fails to make this response for the server, with the status 500."
        is_missing = difference.field == "migration" and difference.kilonova is ABSENT
        if is_missing and difference.nova["instance_uuid"] in self._deleted:
            return "Early releases of Nova have kept the migrations of deleted servers."
        if reason := differences.explain_by_server(difference, nova):
            return reason
        covering = [row for row in self._accepted if row.covers(difference)]
        self._result.unused = [row for row in self._result.unused if row not in covering]
        return "Accepted with --accept." if covering else None
