"""Kills Kilonova's processes at random while a member and an administrator work."""

import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from keystoneauth1.exceptions import ConnectionError as Unreachable

from tests.openstack.access import Refused, control, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import MICRO, Server

KILLS = 20
PROCESSES = ("kn-conductor",) * 3 + ("kn-agent1", "kn-agent2") * 2 + ("kn-api", "kn-scheduler", "kn-placement")
"""Those that do most of the work are killed most often."""


def assert_kills_lose_nothing(project, *users):
    """users: instances of ServerLifecycleLoop. By default, one boots from an image and one from a volume."""
    seed = int(os.environ.get("KILONOVA_TEST_SEED") or random.randrange(10**6))
    print(f"KILONOVA_TEST_SEED={seed}")
    chance, done = random.Random(seed), threading.Event()
    users = users or (
        ServerLifecycleLoop(project, "image"),
        ServerLifecycleLoop(project, "volume", **project.root_volume()),
    )
    with ThreadPoolExecutor() as pool:
        running = [pool.submit(user.live, done) for user in users]
        try:
            for _ in range(KILLS):
                time.sleep(chance.uniform(2, 12))
                if any(future.done() for future in running):
                    break  # it has failed
                victim = chance.choice(PROCESSES)
                print(time.strftime("%T"), "killing", victim, "during", [user.doing for user in users])
                control("signal", "KILL", victim)
                control("stop", victim)  # waits for its end
                control("start", victim)
        finally:
            done.set()
        for future in running:
            future.result()
    assert_no_leftovers(project)


class ServerLifecycleLoop:
    """Takes one server after the other through all operations until `done` is set. None may end in ERROR."""

    def __init__(self, project, name, volume=None, larger=MICRO, **fields):
        """volume: is attached to each server. larger: the flavor of the resize. fields: of each new server."""
        self.project, self.name, self.larger, self.fields, self.doing = project, name, larger, fields, "nothing"
        self.volume = volume or project.new_volume()

    def live(self, done):
        steps = (self.boot, self.attach, self.migrate, self.resize, self.shelve, self.check, self.detach, self.delete)
        while not done.is_set():
            for step in steps:
                self.doing = step.__name__
                print(time.strftime("%T"), self.name, self.doing)
                step()

    def request(self, send, has_arrived):
        """Send a request until it has had an effect: a killed API may have accepted it without an answer."""

        def attempt():
            with suppress(Unreachable, Refused):
                if not has_arrived():
                    send()
                return True
            return False

        wait_long(attempt, explain=send)

    def act(self, action, value, then, user=None):
        compute, path = (user or self.project.member).compute, self.server.path

        def actions():
            return len(compute.get(f"{path}/os-instance-actions")["instanceActions"])

        before = call_with_retries(actions)
        self.request(lambda: compute.post(f"{path}/action", {action: value}), lambda: actions() > before)
        call_with_retries(lambda: self.server.becomes(then))

    def find(self):
        return self.project.member.compute.get(f"/servers?name={self.name}")["servers"]

    def boot(self):
        self.request(lambda: self.project.create(name=self.name, **self.fields), self.find)
        (found,) = call_with_retries(self.find)
        self.server = Server(self.project, found["id"])
        call_with_retries(lambda: self.server.booted().write("/mark", self.server.id))

    def attach(self):
        server, body = self.server, {"volumeAttachment": {"volumeId": self.volume}}
        path = f"{server.path}/os-volume_attachments"
        self.request(lambda: self.project.member.compute.post(path, body), lambda: self.volume in server.volumes)
        self.project.await_volume(self.volume, status="in-use")
        server.write(wait_long(lambda: server.disk_of(self.volume)), server.id)

    def migrate(self):
        self.act("os-migrateLive", {"host": None, "block_migration": "auto"}, "ACTIVE", self.project.admin)

    def resize(self):
        self.act("resize", {"flavorRef": self.larger}, "VERIFY_RESIZE")
        self.act("confirmResize", None, "ACTIVE")

    def shelve(self):
        self.act("shelve", None, "SHELVED_OFFLOADED")
        self.act("unshelve", None, "ACTIVE")

    def check(self):
        server = self.server
        assert (server.read("/mark"), server.read(server.disk_of(self.volume))) == (server.id, server.id)

    def detach(self):
        path = f"{self.server.path}/os-volume_attachments/{self.volume}"
        compute = self.project.member.compute
        self.request(lambda: compute.delete(path), lambda: self.volume not in self.server.volumes)
        self.project.await_volume(self.volume, status="available")

    def delete(self):
        self.request(self.server.delete, lambda: not self.find())


def call_with_retries(function):
    """Return the result of a function, which is called again while the API is unreachable."""

    def attempt():
        with suppress(Unreachable):
            return [function()]

    return wait_long(attempt)[0]
