"""Updates of server ports' status from the state of their tap devices, with events for compute."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import tables
from kilonova.embedded.network.api_conventions import NetworkContext
from kilonova.embedded.network.ports import belongs_to_server, build_event


def report(api: NetworkContext, ports: Iterable[Row], plugged: Collection[str]) -> None:
    """Set the status of servers' ports from the state of their tap devices, and notify compute.

    plugged: ids of the ports with a working tap device, which become ACTIVE; the rest of `ports` become DOWN. A port
    that has changed since its row was read is left for the next reconciliation pass.
    """
    for port in filter(belongs_to_server, ports):
        status, name = ("ACTIVE", "network-vif-plugged") if port["id"] in plugged else ("DOWN", "network-vif-unplugged")
        if port["status"] == status:
            continue
        unchanged = {"id": port["id"], "revision_number": port["revision_number"]}
        with api.database.write() as c:
            changed = tables.ports.update(c, unchanged, {"status": status, "updated_at": clock.utcnow()})
        if changed:
            api.emit([build_event(name, port)])
