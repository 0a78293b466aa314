"""Rule 4: when all hosts are back, each record agrees with its guest, and each guest without a record is reported."""

from kilonova.compute.servers.lookup import find
from kilonova.core import states
from kilonova.core.context import preserved
from kilonova.core.errors import NotFound
from tests.sim.restores import services
from tests.sim.restores.hypervisors import ON, get_marker, list_volumes
from tests.workflows.cloud import PROJECT
from tests.workflows.invariants import STABLE, allocations, get_live_servers

_WITHOUT_GUEST = (states.ERROR, states.SHELVED_OFFLOADED)


def find_guests(cloud, rules):
    """Return, for each server with guests, those that may count as its guest, and whether it is certain to have one.

    That is the guest that is on, or else those with the newest data. If that is unknown, any may be.
    """
    by_server, found = {}, {}
    for guest in cloud.driver.list_all_guests():
        if guest.power_state != states.NOSTATE:
            by_server.setdefault(guest.spec.uuid, []).append(guest)
    for server, guests in by_server.items():
        running = [guest for guest in guests if guest.power_state == states.RUNNING]
        newest = [guest for guest in guests if get_marker(guest) == rules.newest.get(server)]
        is_in_image = any(place.startswith("image") for place in rules.list_holders(server))
        paused = [guest for guest in guests if guest.power_state in ON]
        found[server] = running or newest or paused or guests, bool(running or (newest and not is_in_image))
    return found


def list_disagreements(cloud, rules, intents, operator):
    """Return a sentence for each server that breaks the rule now."""
    records, guests = {uuid: one for uuid, (_, one) in get_live_servers(cloud).items()}, find_guests(cloud, rules)
    found = []
    for uuid, server in records.items():
        if text := _compare(cloud, server, *guests.get(uuid, ((), False))):
            found.append(f"{uuid} is recorded as {server.vm_state} on {server.host or 'no host'}, but {text}")
    for uuid in sorted(guests.keys() - records.keys()):
        (guest, *_), is_certain = guests[uuid]
        if is_certain and not intents.is_deleted(uuid):
            state = "is still no server" if uuid in operator.list_findings("newer_guests") else "is not reported"
            found.append(f"the guest of {uuid} on {guest.host} has no record, and {state}")
        elif not any(uuid in operator.list_findings(name) for name in ("newer_guests", "guests")):
            found.append(f"the leftover guest of {uuid} on {guest.host} has no record, and is not reported")
    return found


def _compare(cloud, server, guests, is_certain):
    if server.task_state is not None:
        return f"it has the task {server.task_state}"
    if not _is_visible(cloud, server):
        return "its project cannot see it"
    guest = next((guest for guest in guests if guest.host == server.host), None)
    if guest is None and is_certain:
        return f"its guest is on {guests[0].host}"
    if guest is None:
        return None if server.vm_state in _WITHOUT_GUEST else "that host has no guest of it"
    if guest.spec.memory_mb != server.memory_mb:
        return f"its flavor has {server.memory_mb} MiB, and its guest {guest.spec.memory_mb}"
    allowed = (guest.power_state,) if server.vm_state == states.ERROR else STABLE.get(server.vm_state, ())
    if guest.power_state != server.power_state or guest.power_state not in allowed:
        recorded, real = (states.POWER_NAMES[one.power_state] for one in (server, guest))
        return f"its power state is {recorded}, and that of its guest {real}"
    return (
        _compare_ports(cloud, server, guest)
        or _compare_volumes(cloud, server, guest)
        or _compare_allocations(cloud, server, guest)
    )


def _is_visible(cloud, server):
    try:
        with preserved():
            return find(cloud.api, cloud.context, server.uuid).server.project_id == PROJECT
    except NotFound:
        return False


def _compare_ports(cloud, server, guest):
    ports = services.list_ports(cloud)
    has = {vif.id for vif in guest.spec.vifs} & ports.keys()
    if has != (recorded := {vif["id"] for vif in server.network_info} & ports.keys()):
        return f"it has the ports {sorted(recorded)}, and its guest {sorted(has)}"
    wrong = [port for port in sorted(has) if ports[port] != (server.uuid, guest.host)]
    return wrong and f"its port {wrong[0]} has the device and host {ports[wrong[0]]}"


def _compare_volumes(cloud, server, guest):
    volumes, attachments = services.list_volumes(cloud), services.list_attachments(cloud)
    has, recorded = (
        list_volumes(guest.spec) & volumes.keys(),
        {one["id"] for one in server.attachments} & volumes.keys(),
    )
    if not (
        has <= recorded if guest.power_state == states.SHUTDOWN else has == recorded
    ):  # a start connects the others
        return f"it has the volumes {sorted(recorded)}, and its guest {sorted(has)}"
    wrong = [volume for volume in sorted(has) if (volume, server.uuid, guest.host) not in attachments]
    return wrong and f"its volume {wrong[0]} has no attachment for that host"


def _compare_allocations(cloud, server, guest):
    hosts = {cloud.driver.identity(host).uuid: host for host in cloud.machines}
    held = [
        (hosts[provider], used)
        for consumer, provider, kind, used in sorted(allocations(cloud))
        if (consumer, kind) == (server.uuid, "MEMORY_MB")
    ]
    return held != [(guest.host, guest.spec.memory_mb)] and f"its allocations of memory are {held}"
