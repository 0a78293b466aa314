"""/os-baremetal-nodes, until 2.35: the nodes of the bare metal service. They cannot be changed here."""

from __future__ import annotations

from typing import Any, Final, NoReturn

from kilonova.api.compute.requests import ComputeRequest
from kilonova.compute import baremetal_nodes
from kilonova.core.errors import Invalid
from kilonova.http.op import Op
from kilonova.http.views import Getter, Out, View

_PATH, _RULE = "/os-baremetal-nodes", "os_compute_api:os-baremetal-nodes:"


class UseIronic(Invalid):
    """Nodes are changed at the bare metal service only."""

    code, message = (
        "use_ironic",
        "The Compute API cannot change bare metal nodes. Use the bare metal service, Ironic.",
    )


def _property(name: str) -> Getter:
    """Return an amount that the node's owner has entered, as text."""
    return lambda found, req: str(found.node["properties"].get(name) or 0)


NODE = View(
    "node",
    Out("id", lambda found, req: found.node["uuid"]),
    Out("host", lambda found, req: "IRONIC MANAGED"),
    Out("task_state", lambda found, req: found.node["provision_state"]),
    Out("cpus", _property("cpus")),
    Out("memory_mb", _property("memory_mb")),
    Out("disk_gb", _property("local_gb")),
    Out("interfaces", lambda found, req: [{"address": address} for address in found.addresses]),
    Out("instance_uuid", lambda found, req: found.node["instance_uuid"], at={"show": "2.1"}),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the nodes."""
    return {"nodes": NODE.many(baremetal_nodes.list_all(req.api), req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a node with its interfaces."""
    return {"node": NODE.one(baremetal_nodes.find(req.api, req.path["id"]), req)}


def refuse(req: ComputeRequest) -> NoReturn:
    """Refuse the request, as Nova does: only the bare metal service changes nodes."""
    raise UseIronic


OPS: Final = (
    Op("GET", _PATH, index, policy=_RULE + "list", errors=(404, 501), until="2.35"),
    Op("POST", _PATH, refuse, errors=(400,), until="2.35"),
    Op("GET", _PATH + "/{id}", show, policy=_RULE + "show", errors=(404, 501), until="2.35"),
    Op("DELETE", _PATH + "/{id}", refuse, errors=(400,), until="2.35"),
    Op("POST", _PATH + "/{id}/action", refuse, action="add_interface", errors=(400,), until="2.35"),
    Op("POST", _PATH + "/{id}/action", refuse, action="remove_interface", errors=(400,), until="2.35"),
)
