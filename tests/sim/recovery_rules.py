"""The rules by which a recovery does no harm, checked against a model of the room that does not use the planner.

They apply to the protected servers on which no user has acted during the run.
"""

from collections import Counter

from kilonova.compute import hosts
from kilonova.compute.ha import recoveries
from kilonova.core import states
from kilonova.db.queries import migrations
from tests.sim.failing_hosts import HOSTS
from tests.workflows.invariants import get_live_servers

_STOPPED, _ON_SHARE = 3, 1  # numbers of servers
_PATIENCE_S = 400


def _list_units(plan):
    """Return the numbers of the servers that move together, for those that no user has acted on."""
    units = [(0, 1), (2,), (3,)] if plan.affinity else [(0,), (1,), (2,), (3,)]
    used = {number for _, _, number in plan.requests}
    return [unit for unit in units if used.isdisjoint(unit)]


def _get_rank(plan, unit):
    return min((-plan.priorities[number], number == _STOPPED) for number in unit)


def _count_free(cloud, plan, unit, live):
    """Return for how many more servers each host has room that could run a unit."""
    usable = set(plan.sharing if plan.sharing and _ON_SHARE in unit else HOSTS) - set(plan.broken)
    used = Counter(server.host for server in live.values())
    up = (host for host in usable if cloud.is_consuming(host) and hosts.get_agent_uncached(cloud.api, host).up)
    return {host: plan.slots.get(host, 99) - used[host] for host in up}


def check_at_rest(cloud, plan, servers, latest):
    """Assert the rules while the failed hosts are still down, and return the cases that have occurred."""
    live, seen = {uuid: server for uuid, (_, server) in get_live_servers(cloud).items()}, []
    places = {unit: {live[servers[number]].host for number in unit} for unit in _list_units(plan)}
    assert all(len(found) == 1 for found in places.values()), f"an affinity group is split: {places}"
    place = {unit: min(found) for unit, found in places.items()}
    moved = [unit for unit in place if place[unit] != HOSTS[unit == (2,)]]
    seen += ["group recovered" for unit in moved if len(unit) > 1]
    for unit, host in place.items():
        assert all(live[servers[number]].vm_state != states.ERROR for number in unit), f"{unit} is in ERROR"
        if cloud.is_consuming(host) or host not in latest or not latest[host].recovery.batch:
            continue
        assert latest[host].needs_operator, f"{unit} is down without an alert"
        free = _count_free(cloud, plan, unit, live)
        # A user's unfinished move may hold room.
        assert plan.requests or max(free.values(), default=0) < len(unit), f"{unit} does not take the room {free}"
        behind = [one for one in moved if len(one) >= len(unit) and _get_rank(plan, one) > _get_rank(plan, unit)]
        assert not [one for one in behind if place[one] in free], f"one of {behind} has the room of {unit}: {place}"
        seen.append("waits for room")
    if plan.sharing:
        with cloud.files["cell1"].read() as connection:
            filters = {"instance_uuid": servers[_ON_SHARE], "migration_type": "evacuation"}
            tried = [row.dest_compute for row in migrations.list_page(connection, filters, None, 99)]
        wrong = [host for host in tried if host not in plan.sharing]
        assert len(wrong) == (0 if plan.is_declared else len(set(wrong))), f"sent to hosts without its files: {tried}"
        seen += ["refused for lack of files"] * bool(wrong)
    return seen


def await_all_running(cloud, plan, servers):
    """Wait until each server that was running runs again and no recovery alerts, after all hosts have returned."""
    numbers = [number for unit in _list_units(plan) for number in unit if number != _STOPPED]
    end = cloud.runner.seconds + _PATIENCE_S
    while True:
        running, live = cloud.driver.list_running(), get_live_servers(cloud)
        down = [n for n in numbers if servers[n] not in running or live[servers[n]][1].vm_state != states.ACTIVE]
        alerts = [each.recovery for each in recoveries.list_latest(cloud.api)[0] if each.needs_operator]
        if not down and (plan.requests or not alerts):
            return
        assert cloud.runner.seconds < end, f"after the return of all hosts, {down} are down; alerts: {alerts}"
        cloud.runner.sleep(5)
