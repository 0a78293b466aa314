"""One seed: users work while faults come and go. Then the region must become consistent, and is emptied."""

import random
import time

from tests.deploy.users_and_invariants import OFFLOADED, DeploymentUsers, find_inconsistencies
from tests.failover.faults import Faults
from tests.failover.users import User
from tests.support.resources import VOLUME, volume

_USERS = 3
_SETTLES_WITHIN = 180.0  # seconds
_WEIGHTS = {"node": 5, "brief": 2, "failover": 1, "majority": 2, "controller": 2, "clock": 1, "agent": 1, "recovery": 2}


def run_seed(region, clusters, seed, count, chosen=()):
    """Run a seed, and return its history. count: of faults. chosen: each as `kind` or `kind:how`, instead."""
    region.begin_history()
    history, chance, people = region.history, random.Random(seed), DeploymentUsers(region)
    groups = {policy: _create_group(people.demo, policy) for policy in ("affinity", "anti-affinity")}
    volumes = [[volume(people.demo) for _ in range(2)] for _ in range(_USERS)]
    users = [User(f"user{n}", chance.random(), region, groups, volumes[n]) for n in range(_USERS)]
    kinds = chosen or chance.choices(list(_WEIGHTS), list(_WEIGHTS.values()), k=count)
    faults = Faults(region, clusters, chance)
    for user in users:
        user.start()
    for kind in kinds:
        time.sleep(chance.uniform(8, 15))
        faults.apply(*kind.split(":"))
    _finish(users, history)
    spare = [one for own in volumes for one in own]
    history.unready = _poll(region.list_unready)
    history.leftovers += _poll(lambda: _find_leftovers(people, spare))
    history.servers = [server["id"] for server in people.servers()]
    history.leftovers += _poll(lambda: _empty(people, spare))
    for group in groups.values():
        people.demo.ok("DELETE", f"/os-server-groups/{group}")
    return history


def _create_group(client, policy):
    group = {"server_group": {"name": policy, "policy": policy}}
    return client.ok("POST", "/os-server-groups", group)["server_group"]["id"]


def _finish(users, history):
    deadline = time.monotonic() + _SETTLES_WITHIN
    for user in users:
        user.finish.set()
    for user in users:
        user.join(max(0, deadline - time.monotonic()))
        user.give_up.set()
        user.join()
        history.leftovers += [] if user.has_finished else [f"{user.name} has ended with an exception"]


def _poll(find_problems):
    """Return no problems as soon as there are none, or those that remain at the deadline."""
    deadline = time.monotonic() + _SETTLES_WITHIN
    while True:
        try:
            problems = find_problems()
        except AssertionError as error:
            problems = [f"the region cannot be read: {error}"]
        if not problems or time.monotonic() > deadline:
            return problems
        time.sleep(2)


def _list_volumes(people):
    return people.demo.get("/volumes/detail", service=VOLUME)["volumes"]


def _find_leftovers(people, spare):
    for server in people.admin.get("/servers")["servers"]:  # the probe's
        people.admin.request("DELETE", f"/servers/{server['id']}")
    offloaded = [server for server in people.servers() if server["status"] == OFFLOADED]
    reserved = [one["id"] for server in offloaded for one in server["os-extended-volumes:volumes_attached"]]
    found = [f"{name}: {value}" for name, value in find_inconsistencies(people, spare + reserved).items()]
    busy = [one for one in _list_volumes(people) if one["status"] in ("attaching", "detaching", "creating")]
    return found + [f"volume {one['id']} is {one['status']}" for one in busy]


def _empty(people, spare):
    """Delete the servers and then the users' volumes, and return what is left."""
    if servers := people.servers():
        for server in servers:
            people.admin.request("DELETE", f"/servers/{server['id']}")
        return [f"{server['id']} cannot be deleted" for server in servers]
    for one in _list_volumes(people):
        if one["id"] in spare and one["status"] == "available":
            people.demo.request("DELETE", f"/volumes/{one['id']}", service=VOLUME)
    return [f"after deleting all servers, {name}: {value}" for name, value in find_inconsistencies(people).items()]
