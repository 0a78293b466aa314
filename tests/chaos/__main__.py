"""Kills processes at random moments while users send requests, then checks the state of all resources.

    python -m tests.chaos --kills 500                       the cloud of `kilonova up`
    python -m tests.chaos --kills 100 --services            a process for each service, on PostgreSQL and RabbitMQ
    python -m tests.chaos --kills 500 --seed 1234           the same requests and pauses again

It exits with 1 when 60 seconds after the last kill something is left over, or a server is not in the state that its
last accepted request implies. SIGUSR1 ends the kills early.
"""

from __future__ import annotations

import argparse
import random
import signal
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Final

import sqlalchemy as sa

from kilonova.db import cell_schema
from kilonova.sql.engine import Database
from tests.chaos import history
from tests.chaos.all_in_one import HOSTS, one_process
from tests.chaos.random_user import BY_VOLUME_SERVICE, GONE, OWN_VOLUME, User
from tests.deploy.deployment import HOSTS as HOSTS_OF_AGENT
from tests.deploy.deployment import Deployment, deployment
from tests.deploy.users_and_invariants import OFFLOADED, DeploymentUsers, find_inconsistencies
from tests.support.resources import VOLUME

USERS: Final = 4
QUIET_WITHIN: Final = 60.0  # seconds after the last process was started again
_STUCK: Final = ("unstable", "workflows")
_LEAKS: Final = ("allocations", "ports", "attachments", "guests", "images", "the quota")
_ENOUGH: Final = 5  # accepted orders of a kind, of which one must succeed: later orders cancel some
_LONGEST_PAUSE: Final = 1.2  # seconds between a start and the next kill


def main(words: Sequence[str] | None = None) -> int:
    """Run it and print a report; the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.chaos", description="Kill processes while users work.")
    parser.add_argument("--kills", type=int, default=500)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(10**6))
    parser.add_argument("--services", action="store_true", help="a process for each service")
    arguments = parser.parse_args(words)
    repeat = f"python -m tests.chaos --kills {arguments.kills} --seed {arguments.seed}"
    print(repeat + (" --services" if arguments.services else ""), flush=True)
    with tempfile.TemporaryDirectory() as place, _cloud(Path(place), services=arguments.services) as made:
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS_OF_AGENT if arguments.services else HOSTS)
        wrong = run(users, arguments.kills, arguments.seed)
        for line in history.describe(made, wrong):
            print(line)
    for line in wrong:
        print(f"WRONG {line}")
    stuck, leaks = (sum(line.startswith(kinds) for line in wrong) for kinds in (_STUCK, _LEAKS))
    print(f"leaks: {leaks}\nstuck: {stuck}\nnot as ordered: {len(wrong) - leaks - stuck}")
    return 1 if wrong else 0


def _cloud(place: Path, *, services: bool) -> AbstractContextManager[Deployment]:
    config = "[DEFAULT]\nreclaim_instance_interval = 86400\n"  # deleted servers can be restored
    config += "[simulated]\nassume_guest_agent = true\n"
    return deployment("postgresql", place, more=config) if services else one_process(place, config)


def run(users: DeploymentUsers, kills: int, seed: int) -> list[str]:
    """Let users work while processes are killed; return the problems that remain a minute later."""
    chance = random.Random(seed)
    actors = [User(users.demo, users.admin, chance.randrange(10**9)) for _ in range(USERS)]
    over, broken = threading.Event(), []

    def use(user: User) -> None:
        try:
            while not over.is_set():
                user.order()
                over.wait(0.02)
        except BaseException as error:
            broken.append(f"a user ended: {error!r}")
            raise

    threads = [threading.Thread(target=use, args=(user,)) for user in actors]
    for thread in threads:
        thread.start()
    try:
        killed = _kill(users.made, chance, kills)
    finally:
        over.set()
        for thread in threads:
            thread.join()
    return broken + _settled(users, actors) + _report(actors, killed, _succeeded(users.made))


def _kill(made: Deployment, chance: random.Random, kills: int) -> Counter[str]:
    killed: Counter[str] = Counter()
    enough = threading.Event()
    signal.signal(signal.SIGUSR1, lambda *_: enough.set())
    while killed.total() < kills and not enough.is_set():
        time.sleep(chance.uniform(0.0, _LONGEST_PAUSE))
        victim = made.processes[chance.choice(sorted(made.processes))]
        victim.kill()
        killed[victim.name] += 1
        victim.start()
        if len(made.processes) == 1 or chance.random() < 0.5:  # else the next one dies while this one starts
            victim.says("ready")
    for process in made.processes.values():
        process.says("ready")
    return killed


def _settled(users: DeploymentUsers, actors: list[User]) -> list[str]:
    """Return the problems that remain at the deadline, or an empty list as soon as there are none."""
    deadline = time.monotonic() + QUIET_WITHIN
    while True:
        volumes = users.demo.get("/volumes?limit=1000", service=VOLUME)["volumes"]
        spare = {volume["id"] for volume in volumes if volume["name"] == OWN_VOLUME}
        wrong = [f"{name}: {found}" for name, found in find_inconsistencies(users, spare).items()] + _find_mismatches(
            users, actors
        )
        images = users.demo.get("/images?status=in:queued,saving", service="/image/v2")["images"]
        wrong += [f"images: {image['id']} is {image['status']}" for image in images]
        if not wrong or time.monotonic() > deadline:
            return wrong
        time.sleep(0.5)


def _find_mismatches(users: DeploymentUsers, actors: list[User]) -> list[str]:
    """List servers and volumes that are not in their last requested state, and wrong usage counts."""
    rows = users.servers()
    servers = {row["id"]: row["status"] for row in rows}
    offloaded = [row for row in rows if row["status"] == OFFLOADED]
    reserved = {one["id"]: row["id"] for row in offloaded for one in row["os-extended-volumes:volumes_attached"]}
    volumes = {row["id"]: row for row in users.demo.get("/volumes/detail?limit=1000", service=VOLUME)["volumes"]}
    wrong: list[str] = []
    for user in actors:
        for server in user.servers.values():
            if (found := servers.get(server.id, GONE)) not in server.may_be:
                wrong.append(f"server {server.id} is {found}, not {sorted(server.may_be)}")
        for volume in user.volumes.values():
            row = volumes[volume.id]
            on = row["attachments"][0]["server_id"] if row["attachments"] else reserved.get(volume.id, "")
            expected = "in-use" if row["attachments"] else "reserved" if on else "available"
            if on not in volume.may_be or row["status"] != expected:
                wrong.append(f"volume {volume.id} is {row['status']} on {on!r}, not on {sorted(volume.may_be)}")
    used = users.demo.get("/limits")["limits"]["absolute"]
    counted = (used["totalInstancesUsed"], used["totalRAMUsed"])
    if counted != (there := (len(rows), sum(row["flavor"]["ram"] for row in rows))):
        wrong.append(f"the quota counts {counted} servers and MiB, not {there}")
    return wrong


def _succeeded(made: Deployment) -> dict[str, str]:
    """The instance actions that have ended without an error, by request."""
    action, found = cell_schema.instance_actions.c, dict[str, str]()
    ended = sa.select(action.request_id, action.action).where(action.finish_time.is_not(None), action.message.is_(None))
    for name in (one for one in made.databases if one.startswith("cell")):
        database = Database(made.url(name))
        with database.read() as connection:
            found |= {row[0]: row[1] for row in connection.execute(ended)}
        database.dispose()
    return found


def _report(actors: list[User], killed: Counter[str], succeeded: dict[str, str]) -> list[str]:
    """Print the outcomes of server requests. Return a line for each kind of which none succeeded."""
    print(f"kills: {sum(killed.values())}  {dict(killed)}")
    totals: dict[str, Any] = {
        what: sum((getattr(user.tally, what) for user in actors), Counter()) for what in ("accepted", "refused", "lost")
    }
    done = Counter(order for user in actors for request, order in user.tally.requests.items() if request in succeeded)
    done.update(BY_VOLUME_SERVICE[action] for action in succeeded.values() if action in BY_VOLUME_SERVICE)
    totals["ended as ordered"] = done
    orders = sorted(set().union(*totals.values()) - {"create volume"})
    for order in orders:
        counts = "  ".join(f"{what} {total[order]:>5}" for what, total in totals.items())
        print(f"{order:<14} {counts}")
    return [
        f"no {order} ended as ordered" for order in orders if totals["accepted"][order] >= _ENOUGH and not done[order]
    ]


if __name__ == "__main__":
    sys.exit(main())
