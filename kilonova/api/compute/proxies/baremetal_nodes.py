"""/os-baremetal-nodes, until 2.35: a read-only proxy for the nodes of the bare metal service (Ironic)."""

from __future__ import annotations

from typing import Any, Final, NoReturn

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import baremetal_nodes
from kilonova.core.errors import Invalid
from kilonova.http.operation import Op
from kilonova.http.views import Getter, Out, View

_PATH, _RULE = "/os-baremetal-nodes", "os_compute_api:os-baremetal-nodes:"


class NodeChangeUnsupported(Invalid):
    """The request tries to change a bare metal node, which is possible only through Ironic."""

    code, message = (
        "use_ironic",
        "The Compute API cannot change bare metal nodes. Use the bare metal service, Ironic.",
    )


def _property_getter(name: str) -> Getter:
    """Return a getter for a numeric entry of the node's `properties`, formatted as a string."""
    return lambda record, req: str(record.node["properties"].get(name) or 0)


NODE = View(
    "node",
    Out("id", lambda record, req: record.node["uuid"]),
    Out("host", lambda record, req: "IRONIC MANAGED"),
    Out("task_state", lambda record, req: record.node["provision_state"]),
    Out("cpus", _property_getter("cpus")),
    Out("memory_mb", _property_getter("memory_mb")),
    Out("disk_gb", _property_getter("local_gb")),
    Out("interfaces", lambda record, req: [{"address": address} for address in record.addresses]),
    Out("instance_uuid", lambda record, req: record.node["instance_uuid"], at={"show": "2.1"}),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the bare metal nodes."""
    return {"nodes": NODE.render_list(baremetal_nodes.list_all(req.api), req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a bare metal node with its interfaces."""
    return {"node": NODE.render(baremetal_nodes.find(req.api, req.path["id"]), req)}


def reject(req: ComputeRequest) -> NoReturn:
    """Reject the request, as Nova does: nodes can be changed only through the bare metal service."""
    raise NodeChangeUnsupported


OPS: Final = (
    Op("GET", _PATH, index, policy=_RULE + "list", errors=(404, 501), until="2.35"),
    Op("POST", _PATH, reject, errors=(400,), until="2.35"),
    Op("GET", _PATH + "/{id}", show, policy=_RULE + "show", errors=(404, 501), until="2.35"),
    Op("DELETE", _PATH + "/{id}", reject, errors=(400,), until="2.35"),
    Op("POST", _PATH + "/{id}/action", reject, action="add_interface", errors=(400,), until="2.35"),
    Op("POST", _PATH + "/{id}/action", reject, action="remove_interface", errors=(400,), until="2.35"),
)
