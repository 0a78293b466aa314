"""/servers/{id}/diagnostics: CPU, memory, disk and NIC counters of a running guest, for administrators."""

from __future__ import annotations

import string
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers import diagnostics
from kilonova.core import states
from kilonova.http.fields import Arr, Query
from kilonova.http.operation import Op
from kilonova.http.response_types import FLAG, NUMBER, NUMBER_OR_NONE, OBJECT, TEXT_OR_NONE
from kilonova.http.versions import Since
from kilonova.http.views import Getter, Out, View, attr


def _count_getter(name: str) -> Getter:
    return lambda report, req: len(getattr(report, name))


def _details_getter(name: str) -> Getter:
    return lambda report, req: msgspec.to_builtins(getattr(report, name))


_COUNTERS = Arr(OBJECT)

DIAGNOSTICS = View(
    "diagnostics",
    Out("state", lambda report, req: states.POWER_NAMES[report.power_state]),
    Out("driver", attr("driver")),
    Out("hypervisor", attr("hypervisor"), type=TEXT_OR_NONE),
    Out("hypervisor_os", attr("hypervisor_os"), type=TEXT_OR_NONE),
    Out("uptime", attr("uptime"), type=NUMBER_OR_NONE),
    Out("config_drive", attr("config_drive"), type=FLAG),
    Out("num_cpus", _count_getter("cpus"), type=NUMBER),
    Out("num_nics", _count_getter("nics"), type=NUMBER),
    Out("num_disks", _count_getter("disks"), type=NUMBER),
    Out("cpu_details", _details_getter("cpus"), type=_COUNTERS),
    Out("nic_details", _details_getter("nics"), type=_COUNTERS),
    Out("disk_details", lambda report, req: [_get_disk_counters(disk) for disk in report.disks], type=_COUNTERS),
    Out("memory_details", _details_getter("memory"), type=OBJECT),
)

_DISK = {
    "read": "read_bytes", "read_req": "read_requests", "write": "write_bytes", "write_req": "write_requests",
    "errors": "errors_count",
}  # fmt: skip
_NIC = {
    f"{direction}{suffix}": f"{direction}_{name}"
    for direction in ("rx", "tx")
    for suffix, name in {"": "octets", "_errors": "errors", "_drop": "drop", "_packets": "packets"}.items()
}


def _get_disk_counters(disk: Any) -> dict[str, int | None]:
    return {name: getattr(disk, name) for name in _DISK.values()}


def _iter_legacy_counters(report: Any) -> Iterator[tuple[str, int | None]]:
    """Yield the counters under the names that the libvirt driver of Nova gave them before 2.48. Memory is in KiB."""
    for number, cpu in enumerate(report.cpus):
        yield f"cpu{number}_time", cpu.time
    yield "memory", report.memory.maximum and report.memory.maximum * 1024
    for letter, disk in zip(string.ascii_lowercase, report.disks, strict=False):
        yield from ((f"vd{letter}_{key}", getattr(disk, name)) for key, name in _DISK.items())
    for number, nic in enumerate(report.nics):
        yield from ((f"vnet{number}_{key}", getattr(nic, name)) for key, name in _NIC.items())


def index(req: ServerRequest) -> dict[str, Any]:
    """Show the counters of a running guest. From 2.48 on, their names are the same for all drivers."""
    report = diagnostics.get_diagnostics(req.api, req.ctx, req.target)
    if req.flag("same_names"):
        return DIAGNOSTICS.render(report, req)
    return {name: value for name, value in _iter_legacy_counters(report) if value is not None}


OPS: Final = (
    Op(
        "GET",
        "/servers/{server_id}/diagnostics",
        index,
        policy="os_compute_api:os-server-diagnostics",
        target=find_server,
        query=Query(strict="2.102"),
        errors=(400, 404, 409, 501),
        flags={"same_names": "2.48"},
        response=Since(OBJECT, ("2.48", DIAGNOSTICS.type())),
    ),
)
