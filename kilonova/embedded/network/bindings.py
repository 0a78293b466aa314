"""Multiple bindings of a port (`binding-extended`), with which a server's port is prepared on a second host.

The active binding is the port's own `binding:*` attributes, so a port never has two. The others are rows of
`inactive_bindings`. Every change locks the port.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, ports, tables
from kilonova.embedded.network.api_conventions import POLICY, SERVICES, SERVICES_ONLY, Op, Request
from kilonova.embedded.network.tables import inactive_bindings
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import Caller, Handler, get_caller
from kilonova.http.fields import Enum, Field, Obj, Query, Str
from kilonova.sql.connection import Connection

ACTIVE, INACTIVE = "ACTIVE", "INACTIVE"
_STORED = ("host", "vnic_type", "profile")
_FILTERS = ("host", "status", "vif_type", "vnic_type")


def _with_status(binding: Row, status: str) -> Row:
    return {name: binding[name] for name in _STORED} | {"status": status, "was_active": binding.get("was_active")}


def _get_active(port: Row) -> Row:
    return {"host": port["binding_host_id"], "vnic_type": port["binding_vnic_type"], "profile": port["binding_profile"]}


def _load_bindings(c: Connection, port: Row) -> list[Row]:
    """Return the bindings of a port: the active one, then the others by host."""
    others = sorted(inactive_bindings.find(c, {"port_id": port["id"]}), key=lambda row: row["host"])
    active = [_with_status(_get_active(port), ACTIVE)] if port["binding_host_id"] else []
    return active + [_with_status(row, INACTIVE) for row in others]


def _get_on_host(c: Connection, port: Row, host: str) -> Row:
    match = next((binding for binding in _load_bindings(c, port) if binding["host"] == host), None)
    if match is None:
        raise errors.PortBindingNotFound(port=port["id"], host=host)
    return match


def _check_owner(port: Row) -> None:
    if not port["device_owner"].startswith("compute:"):
        raise errors.BadRequest(f"Port {port['id']} belongs to no server, so it cannot have several bindings.")


def _bind(c: Connection, caller: Caller, port: Row, binding: Row) -> None:
    """Make `binding` the port's active binding, update the port's status and queue the resulting events."""
    changes = {
        "binding_host_id": binding["host"],
        "binding_vnic_type": binding["vnic_type"],
        "binding_profile": binding["profile"],
        "updated_at": clock.utcnow(),
        "revision_number": port["revision_number"] + 1,
    }
    inactive_bindings.delete(c, {"port_id": port["id"], "host": binding["host"]})
    ports.apply_binding_status(caller, port, changes)
    tables.ports.update(c, port["id"], changes)


def _render(req: Request, port: Row, binding: Row) -> Row:
    """Return a port binding's API representation; a deactivated binding is shown as unbound."""
    vif = ports.get_vif(
        req.api, port | {"binding_vnic_type": binding["vnic_type"], "binding_profile": binding["profile"]}
    )
    return {name: binding[name] for name in (*_STORED, "status")} | (ports.UNBOUND if binding["was_active"] else vif)


def _can_see_bindings(req: Request) -> bool:
    return POLICY.allowed(SERVICES, req.ctx, {})


def _check_visible(req: Request) -> None:
    """Raise HTTPNotFound if the caller may not see port bindings."""
    if not _can_see_bindings(req):
        raise errors.HTTPNotFound("The resource could not be found.")


def _list(req: Request) -> Row:
    with req.api.database.read() as c:
        port = fetch(c, get_caller(req), ports.PORT, req.path["id"])
        _check_owner(port)
        bindings = [_render(req, port, binding) for binding in _load_bindings(c, port) if _can_see_bindings(req)]
    filters = [name for name in _FILTERS if name in req.query]
    return {"bindings": [binding for binding in bindings if all(binding[name] in req.query[name] for name in filters)]}


def _show(req: Request) -> Row:
    with req.api.database.read() as c:
        port = fetch(c, get_caller(req), ports.PORT, req.path["id"])
        return {"binding": _render(req, port, _get_on_host(c, port, req.path["host"]))}


def _create(c: Connection, caller: Caller, port: Row, req: Request) -> Row:
    """Create a port binding, which is active only if the port has no active binding yet."""
    _check_owner(port)
    body = req.body["binding"]
    new = {"host": body["host"], "vnic_type": body.get("vnic_type", "normal"), "profile": body.get("profile") or {}}
    if any(binding["host"] == new["host"] for binding in _load_bindings(c, port)):
        raise errors.PortBindingAlreadyExists(port=port["id"], host=new["host"])
    if not ports.can_bind(new["vnic_type"]):
        raise errors.PortBindingError(port=port["id"], host=new["host"], reason="no driver has its vnic_type")
    if port["binding_host_id"]:
        inactive_bindings.insert(c, {"port_id": port["id"], **new})
        return {"binding": _render(req, port, _with_status(new, INACTIVE))}
    _bind(c, caller, port, new)
    return {"binding": _render(req, port, _with_status(new, ACTIVE))}


def _activate(c: Connection, caller: Caller, port: Row, req: Request) -> Row:
    """Activate a port binding and deactivate the previous one. As in Neutron, the response has no wrapper key."""
    _check_owner(port)
    binding = _get_on_host(c, port, req.path["host"])
    if binding["status"] == ACTIVE:
        raise errors.PortBindingAlreadyActive(port=port["id"], host=binding["host"])
    if port["binding_host_id"]:
        inactive_bindings.insert(c, {"port_id": port["id"], "was_active": True, **_get_active(port)})
    _bind(c, caller, port, binding)
    return _render(req, port, _with_status(binding, ACTIVE))


def _delete(c: Connection, caller: Caller, port: Row, req: Request) -> None:
    """Delete a port binding. Deleting the active binding leaves the port unbound."""
    binding = _get_on_host(c, port, req.path["host"])
    if binding["status"] == ACTIVE:
        _bind(c, caller, port, binding | {"host": "", "profile": {}})
    else:
        inactive_bindings.delete(c, {"port_id": port["id"], "host": binding["host"]})


def _with_locked_port(change: Callable[[Connection, Caller, Row, Request], Any]) -> Handler:
    """Return a handler that runs `change` in one transaction, with the port locked."""

    def handler(req: Request) -> Any:
        caller = get_caller(req)
        return commit(caller, lambda c: change(c, caller, fetch(c, caller, ports.PORT, req.path["id"], lock=True), req))

    return handler


_BINDING = Obj(
    Field("host", Str(min=1, max=255), required=True),
    Field("vnic_type", Enum(*ports.VNIC_TYPES)),
    Field("profile", Obj(open=True, null=True)),
)
_ALL, _ONE = "/v2.0/ports/{id}/bindings", "/v2.0/ports/{id}/bindings/{host}"
OPS: tuple[Op, ...] = (
    Op("GET", _ALL, _list, query=Query(open=True)),
    Op(
        "POST", _ALL, _with_locked_port(_create), policy=SERVICES_ONLY,
        body=Obj(Field("binding", _BINDING, required=True),
    ),
       ok=201, errors=(409, 500)),
    Op("GET", _ONE, _show, target=_check_visible),
    Op(
        "PUT", _ONE + "/activate", _with_locked_port(_activate), target=_check_visible, policy=SERVICES_ONLY,
        errors=(400, 409),
    ),
    Op("DELETE", _ONE, _with_locked_port(_delete), target=_check_visible, policy=SERVICES_ONLY, ok=204),
)  # fmt: skip
