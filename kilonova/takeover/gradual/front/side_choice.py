"""Chooses the side of new servers: that which their request or their group needs, or else that of the rules."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from kilonova.compute.api_context import ApiContext
from kilonova.core.owners import NOVA
from kilonova.core.scheduling.request_spec import GroupSpec, RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import compute_nodes, server_groups, servers, zones
from kilonova.http.operation import AnyRequest
from kilonova.takeover.gradual import conflicts
from kilonova.takeover.gradual.front import routing
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.side_names import KILONOVA, get_other, get_side
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.gradual.state import Handover


class Group(NamedTuple):
    """The demands of a group's policy.

    side: that of an affinity group.
    members: those that have a host, or are getting one.
    per_host: how many of them a host may have, in an anti-affinity group.
    """

    side: str | None = None
    members: tuple[Server, ...] = ()
    per_host: int | None = None


def get_hint(request: AnyRequest, name: str) -> list[str]:
    """Return the values of a scheduler hint."""
    hints = request.body.get("os:scheduler_hints") or request.body.get("OS-SCH-HNT:scheduler_hints") or {}
    value = hints.get(name) or []
    return [str(item) for item in (value if isinstance(value, list) else [value])]


def read_group(api: ApiContext, record: OpenRequest, group: GroupSpec | None, besides: str = "") -> Group:
    """Wait for the other requests of a group, and return its demands. besides: a member that does not count."""
    if group is None:
        return Group()
    record.await_turn(f"group {group.uuid}")
    if group.policy.startswith("soft-") or (row := server_groups.get(api.cells.api, group.uuid)) is None:
        return Group()
    uuids = sorted(set(server_groups.list_members(api.cells.api, row.id)) - {besides})
    placed = tuple(one for one in routing.find_servers(api, uuids).values() if one.host or one.task_state)
    if group.policy != "affinity":
        return Group(None, placed, group.rules.get("max_server_per_host", 1))
    if placed:
        return Group(get_side(placed[0].owner), placed)
    former = (server for cell in api.cells for server in servers.get_many(cell.database, uuids))
    is_outdated = any(server.is_imported and not server.owner for server in former)  # Nova still has it on a host
    return Group(KILONOVA if is_outdated else None)


def choose(
    sides: Sides, request: AnyRequest, handovers: Mapping[str, Handover], spec: RequestSpec, group: Group, count: int
) -> str:
    """Return the side for so many servers. Raises OtherSide and BeingHandedOver."""
    neighbours = [*(group.members if group.side else ()), *_find_hinted(request, "same_host")]
    if any(server.host and server.host.lower() in handovers for server in neighbours):
        raise routing.BeingHandedOver(subject="The host of its neighbours")
    if needed := _find_named_side(request, handovers, group) or group.side:
        return needed
    if neighbours:
        return get_side(neighbours[0].owner)
    side = next((rule.side for rule in sides.settings.rules if rule.matches(spec.project_id, spec.flavor)), NOVA)
    room = _count_room(request, handovers, group, count)
    if room[side] < count <= room[get_other(side)]:
        return get_other(side)
    if room[side] < count <= room.total():
        raise routing.OtherSide(
            reason="These servers need hosts in two parts of the cloud, for their anti-affinity group. Create them with"
            " one request each."
        )
    if side == NOVA and room[KILONOVA] >= count and _has_port_of_kilonova(sides, request.body["server"]):
        return KILONOVA
    return side


def _find_named_side(request: AnyRequest, handovers: Mapping[str, Handover], group: Group) -> str | None:
    """Return the side of the host that a request names. Only administrators learn why it cannot be used."""
    api, body = request.api, request.body["server"]
    forced = f"{body.get('availability_zone') or ''}::".split(":")
    host, node = body.get("host") or forced[1], body.get("hypervisor_hostname") or forced[2]
    if not (host or node):
        return None
    host = host or next(_find_hosts(api, node), "")
    if request.ctx.is_admin and host.lower() in handovers:
        raise routing.BeingHandedOver(subject=f"Host {host}")
    side = next((get_side(row.owner) for row in routing.list_services(api) if row.host.lower() == host.lower()), NOVA)
    if request.ctx.is_admin and group.side not in (None, side):
        raise routing.OtherSide(reason=f"The servers of the affinity group are not on the side of {host or node}.")
    return group.side or side


def _find_hosts(api: ApiContext, node: str) -> Iterator[str]:
    for cell in api.cells:
        with cell.database.read() as connection:
            rows = compute_nodes.list_by_hostname(connection, node)
        yield from (row.host for row in rows)


def _find_hinted(request: AnyRequest, hint: str) -> list[Server]:
    uuids = [uuid.lower() for uuid in get_hint(request, hint)]
    return list(routing.find_servers(request.api, uuids).values()) if uuids else []


def _count_room(request: AnyRequest, handovers: Mapping[str, Handover], group: Group, count: int) -> Counter[str]:
    """Return how many servers the zone, the hints and the group allow on each side, whatever their size."""
    api = request.api
    zone = (request.body["server"].get("availability_zone") or "").partition(":")[
        0
    ] or api.settings.default_schedule_zone
    by_host, default = zones.get_all_by_host(api.cells.api), api.settings.default_availability_zone
    avoided = {server.host for server in _find_hinted(request, "different_host")}
    used, room = Counter(server.host for server in group.members), Counter[str]()
    for row in routing.list_usable(api, handovers):
        if row.host not in avoided and zone in (None, by_host.get(row.host, default)):
            room[get_side(row.owner)] += max(0, group.per_host - used[row.host]) if group.per_host else count
    return room - Counter(get_side(server.owner) for server in group.members if not server.host)


def _has_port_of_kilonova(sides: Sides, body: dict[str, Any]) -> bool:
    """Return whether Nova would fail on a port, because its outdated rows have it at a server of Kilonova."""
    networks = body["networks"] if isinstance(body.get("networks"), list) else []
    ports = (row["port"] for row in networks if row.get("port"))
    return any(conflicts.find_former_user(sides, "virtual_interfaces", "uuid", port) for port in ports)
