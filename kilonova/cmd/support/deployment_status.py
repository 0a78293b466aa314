"""The output of `kilonova status` for a cloud that is reached through its API, by section."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from kilonova.cmd.support import table_output
from kilonova.core.data_classes import dataclass
from kilonova.core.escaping import to_printable
from kilonova.core.humanize import format_count, format_list
from kilonova.core.liveness import describe_way_out
from kilonova.core.releases import is_older

Doc = dict[str, Any]

_MAX_WAIT: Final = 900  # seconds; a longer wait of a workflow is a problem
_MAX_WAIT_IN_OUTAGE: Final = 30  # seconds, for a conductor or a retry; twice a conductor's lease
_LONG_WORKFLOWS: Final = ("move_batch", "recover_host", "live_migration")
_HOST_WAIT: Final = "evidence from host "
_DOWN: Final = ("down", "forced down")


@dataclass(frozen=True, slots=True)
class Section:
    """One list of the status document, with its table. A section without entries is not printed.

    key: the list's key in the document.
    columns: the keys of its entries, by heading.
    find_problems: yields a sentence for each problem that an operator must act on, given the whole document.
    """

    key: str
    title: str
    columns: dict[str, str]
    find_problems: Callable[[Doc], Iterator[str]]


def _find_cell_problems(status: Doc) -> Iterator[str]:
    for cell in status["cells"]:
        if not cell["reachable"]:
            yield f"Cell {cell['name']} is unreachable. Its services, hosts and workflows are missing here."
    if idle := [cell["name"] for cell in status["cells"] if cell["conductors"] == []]:
        yield f"No conductor runs the workflows of: {format_list(idle)}."


def _find_service_problems(status: Doc) -> Iterator[str]:
    for row in status["services"]:
        if row["state"] in _DOWN:
            yield f"{row['binary']} on {row['host']} is {row['state']}."
    has_scheduler = any(row["binary"] == "nova-scheduler" and row["state"] == "up" for row in status["services"])
    if not has_scheduler and all(cell["reachable"] for cell in status["cells"]):
        yield "No scheduler is up."


def _find_process_problems(status: Doc) -> Iterator[str]:
    for row in status.get("processes", ()):  # missing in earlier releases
        state = "works only in part" if row["ready"] else "is not ready"
        yield f"kilonova {row['process']} on {row['host']} (pid {row['pid']}) {state}: {format_checks(row['checks'])}."


def format_checks(checks: dict[str, str]) -> str:
    """Return the readiness checks that have failed, each with its cause."""
    return "; ".join(f"{name}: {cause}" for name, cause in checks.items() if cause != "ok")


def _find_agent_problems(status: Doc) -> Iterator[str]:
    if number := sum(row["hosts"] for row in status["agents"] if row["state"] == "presumed up"):
        yield f"The broker delivers no heartbeats of {format_count(number, 'host')}, presumed up for now."
    oldest = status["api"].get("oldest_agent_release", "0")
    running = [row for row in status["agents"] if row["state"] not in _DOWN]
    if number := sum(row["hosts"] for row in running if is_older(row["release"], oldest)):
        yield f"The agents of {format_count(number, 'host')} are too old: upgrade them to release {oldest} or later."


def _find_host_problems(status: Doc) -> Iterator[str]:
    """Yield the problems of hosts. A disabled host without servers may be switched off."""
    hosts = status["hosts"]
    if down := [row["name"] for row in hosts if row["state"] in _DOWN and (row["servers"] or not row["disabled"])]:
        yield f"Hosts are down: {format_list(down)}."
    faulty = {row["name"]: row["fault"] for row in hosts if row.get("fault") and row["state"] not in _DOWN}
    for fault in sorted(set(faulty.values())):
        yield f"No new servers go to {format_list([name for name in faulty if faulty[name] == fault])}: {fault}"
    if automatic := [
        row["name"] for row in hosts if (row["reason"] or "").startswith("AUTO:") and not row.get("fault")
    ]:
        yield f"Hosts were disabled automatically: {format_list(automatic)}."
    if failed := [row["name"] for row in hosts if row["drain"] == "failed"]:
        yield f"Drains have failed: {format_list(failed)}."


def _find_evidence_problems(status: Doc) -> Iterator[str]:
    if hosts := [row["name"] for row in status.get("awaited_hosts", ())]:  # missing in earlier releases
        yield (
            f"The records may be older than the guests on {format_list(hosts)}, so repairs and some requests wait. "
            + describe_way_out(hosts[0] if len(hosts) == 1 else "HOST")
        )
    awaited = {row["waits_for"].removeprefix(_HOST_WAIT) for row in status["workflows"] if _waits_for_host(row)}
    for host in sorted(awaited):
        yield f"Workflows wait for host {host}, which may run their guests. {describe_way_out(host)}"


def _waits_for_host(workflow: Doc) -> bool:
    return bool(workflow["waits_for"].startswith(_HOST_WAIT))


def _find_recovery_problems(status: Doc) -> Iterator[str]:
    if hosts := [row["host"] for row in status["recoveries"] if row["needs_operator"]]:
        yield f"Recoveries need an operator: {format_list(hosts)}. See `kilonova ha status HOST`."


def _find_crash_problems(status: Doc) -> Iterator[str]:
    if names := [row["name"] or row["id"] for row in status.get("crashes", ())]:  # missing in earlier releases
        yield f"Guests have crashed: {format_list(names)}. See `kilonova story SERVER`, then start or stop each."


def _find_workflow_problems(status: Doc) -> Iterator[str]:
    def is_overdue(row: Doc) -> bool:
        if row["waits_for"] in ("a conductor", "a retry"):
            return bool(row["seconds"] > _MAX_WAIT_IN_OUTAGE)
        return row["seconds"] > _MAX_WAIT and row["name"] not in _LONG_WORKFLOWS

    for cause, number in Counter(row["waits_for"] for row in status["workflows"] if is_overdue(row)).items():
        yield f"Too long a wait for {cause}: {format_count(number, 'workflow')}."


def _find_reconciler_problems(status: Doc) -> Iterator[str]:
    reasons = Counter(row["reason"] for row in status["findings"] or ())
    if number := reasons.pop("newer than the backup", 0):
        yield f"The backup lacks {format_count(number, 'server')}. Run: kilonova reconcile newer_guests --apply-all"
    if number := reasons.pop("waiting for a host", 0):
        yield f"Silent hosts hold up {format_count(number, 'repair')}."
    if number := reasons.total():
        yield f"An operator must decide on {format_count(number, 'finding')}: see `kilonova reconcile --help`."
    if status["findings_error"]:
        yield f"Findings of reconcilers may be missing: {status['findings_error']}"


SECTIONS: Final = (
    Section("cells", "Databases", {"Cell": "name", "Reachable": "reachable", "Conductors": "conductors",
            "Waiting workflows": "waiting_workflows"}, _find_cell_problems),
    Section("services", "Services", {"Binary": "binary", "Host": "host", "Cell": "cell", "State": "state",
            "Release": "release", "Service version": "service_version", "Last heartbeat": "last_heartbeat"},
            _find_service_problems),
    Section("processes", "Processes with failed checks", {"Process": "process", "Host": "host", "PID": "pid",
            "Ready": "ready", "Checks": "checks"}, _find_process_problems),
    Section("agents", "Agents", {"Cell": "cell", "State": "state", "Release": "release",
            "Service version": "service_version", "Hosts": "hosts"}, _find_agent_problems),
    Section("hosts", "Hosts that are down or disabled", {"Host": "name", "Cell": "cell", "State": "state",
            "Disabled": "disabled", "Reason": "reason", "Drain": "drain", "Servers": "servers",
            "Last heartbeat": "last_heartbeat"}, _find_host_problems),
    Section("awaited_hosts", "Hosts whose evidence is awaited", {"Host": "name", "Cell": "cell",
            "Silent since the last": "silent_since"}, _find_evidence_problems),
    Section("recoveries", "Recoveries of hosts", {"Host": "host", "Cell": "cell", "Status": "status", "Since": "since",
            "Reason": "reason"}, _find_recovery_problems),
    Section("crashes", "Crashed servers", {"Server": "id", "Name": "name", "Host": "host", "Since": "time",
            "Message": "message"}, _find_crash_problems),
    Section("workflows", "Waiting workflows", {"Workflow": "name", "Subject": "subject", "Cell": "cell", "Step": "step",
            "Waits for": "waits_for", "Since": "since", "Error": "error"}, _find_workflow_problems),
    Section("findings", "Findings of reconcilers", {"Reconciler": "reconciler", "ID": "id", "Reason": "reason",
            "Finding": "text"}, _find_reconciler_problems),
)  # fmt: skip


def list_problems(status: Doc) -> list[str]:
    """Return a sentence for each problem of the cloud."""
    return [problem for section in SECTIONS for problem in section.find_problems(status)]


def list_notes(status: Doc) -> list[str]:
    """Return sentences on mixed versions, which are normal during an upgrade, and on workflows that are not listed."""
    agents = [row for row in status["agents"] if row["state"] not in _DOWN]
    services = [row for row in status["services"] if row["state"] not in _DOWN]
    releases = {row["release"] or "an earlier one that is not reported" for row in (status["api"], *agents, *services)}
    versions = {str(row["service_version"]) for row in (status["api"], *agents, *services)}
    mixed = {"releases": releases, "service versions": versions}
    notes = [f"Mixed {kind}: {', '.join(sorted(values))}." for kind, values in mixed.items() if len(values) > 1]
    if omitted := sum(cell["waiting_workflows"] or 0 for cell in status["cells"]) - len(status["workflows"]):
        notes.append(f"Not listed: {format_count(omitted, 'newer waiting workflow')}.")
    return notes


def print_tables(status: Doc) -> None:
    """Print a table for each section that has entries, then the notes and the problems."""
    api = status["api"]
    print(to_printable(f"Compute API: release {api['release']}, service version {api['service_version']}"))
    for section in SECTIONS:
        if entries := status.get(section.key):
            print(f"\n{section.title}")
            rows = ([_format_value(entry[key]) for key in section.columns.values()] for entry in entries)
            table_output.show(tuple(section.columns), rows)
    lines = [f"note: {text}" for text in status["notes"]] + [f"problem: {text}" for text in status["problems"]]
    print("", *map(to_printable, lines), *([] if status["problems"] else ["No problems."]), sep="\n")


def _format_value(value: object) -> object:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, dict):
        return format_checks(value)
    return format_list(value) if isinstance(value, Sequence) and not isinstance(value, str) else value
