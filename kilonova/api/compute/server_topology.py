"""/servers/{id}/topology: a server's NUMA cells and, for administrators, their host nodes and CPU pinning."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers import topology
from kilonova.core.numa.cpus import list_cpus
from kilonova.core.numa.topology import GuestCell
from kilonova.http.fields import Arr, Field, Query
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, NUMBER_OR_NONE, OBJECT, whole

_RULE, _HOST_RULE = "compute:server:topology:index", "compute:server:topology:host:index"


def index(req: ServerRequest) -> dict[str, Any]:
    """Show a server's NUMA topology. The list of nodes is empty if the server requested no topology."""
    numa = topology.get_topology(req.api, req.target)
    if numa is None:
        return {"nodes": [], "pagesize_kb": None}
    on_host = req.allowed(_HOST_RULE)
    size = numa.cells[0].page_size
    return {
        "nodes": [_format_node(cell, on_host=on_host) for cell in numa.cells],
        "pagesize_kb": size if size is not None and size > 0 else None,
    }


def _format_node(cell: GuestCell, *, on_host: bool) -> dict[str, Any]:
    document: dict[str, Any] = {
        "vcpu_set": list_cpus(cell.cpuset | cell.pcpuset),
        "siblings": [list_cpus(core) for core in cell.siblings],
        "memory_mb": cell.memory_mb,
    }
    if on_host:
        document["host_node"] = cell.host_cell
        document["cpu_pinning"] = {str(guest): host for guest, host in cell.pinning}
    return document


_CELL = whole(vcpu_set=Arr(NUMBER), siblings=Arr(Arr(NUMBER)), memory_mb=NUMBER).plus(
    Field("host_node", NUMBER_OR_NONE), Field("cpu_pinning", OBJECT)
)

OPS: Final = (
    Op(
        "GET",
        "/servers/{server_id}/topology",
        index,
        policy=_RULE,
        also=(_HOST_RULE,),
        target=find_server,
        query=Query(strict="2.102"),
        errors=(404,),
        since="2.78",
        response=whole(nodes=Arr(_CELL), pagesize_kb=NUMBER_OR_NONE),
    ),
)
