"""Collects the reports of `kilonova import host` from the brokers, and keeps them, because a broker may lose them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import msgspec

from kilonova.sql.engine import Database
from kilonova.takeover import records
from kilonova.takeover.importing.host_import import LIBVIRT
from kilonova.takeover.source import NovaCell
from kilonova.virt.libvirt.nova.host_report import HostReport

Fetch = Callable[[NovaCell, Sequence[str]], Iterable[bytes]]
"""Returns the reports that the brokers of a cell have of some hosts."""


def collect(cell: NovaCell, fetch: Fetch, api: Database | None, *, dry_run: bool) -> dict[str, HostReport]:
    """Return the latest report of each host with libvirt that has sent one. api: Kilonova's API database."""
    nodes = cell.database.read("compute_nodes")
    hosts = sorted({row["host"] for row in nodes if row["hypervisor_type"] == LIBVIRT and not row["deleted"]} - {None})
    if not hosts:
        return {}
    name = f"{records.HOST_REPORT_PREFIX}{cell.uuid} "
    stored = _parse((text.encode() for text in records.read_facts(api, name)) if api else (), hosts)
    fetched = _parse(fetch(cell, hosts), hosts)
    new = {host: row for host, row in fetched.items() if host not in stored or row.checked_at > stored[host].checked_at}
    if api and new and not dry_run:
        with api.write() as connection:
            for host, report in new.items():
                records.write_fact(connection, name + host, msgspec.to_builtins(report))
    return stored | new


def _parse(documents: Iterable[bytes], hosts: Sequence[str]) -> dict[str, HostReport]:
    """Return the latest report of each host. One that another release has written, and this cannot read, is missing."""
    reports = []
    for document in documents:
        with suppress(msgspec.DecodeError):
            reports.append(msgspec.json.decode(document, type=HostReport))
    valid = [report for report in reports if report.host in hosts and report.checked_at.tzinfo is None]
    return {report.host: report for report in sorted(valid, key=lambda report: report.checked_at)}
