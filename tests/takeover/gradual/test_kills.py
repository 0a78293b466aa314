"""Kills the command or a service at each step of a handover, with 20 hosts of Nova's fake driver and users."""

import os
import subprocess
from functools import partial
from itertools import count, cycle

import pytest

from tests.openstack.access import control, wait_long
from tests.takeover.deployment import KILONOVA, sql
from tests.takeover.fake_servers import FakeCloud
from tests.takeover.gradual import fake_hosts
from tests.takeover.gradual.shared_cloud import NAME, SharedCloud
from tests.takeover.gradual.working_users import WorkingUsers

HOSTS = 20
SIDES = ("kilonova", "nova")
SERVICES = ("kn-api", "private-api", "kn-conductor", "host")
"""`host` is the service of the host itself. Without its conductor, Nova would leave tasks stuck also on its own."""


@pytest.fixture(scope="module")
def shared():
    if os.environ.get("KILONOVA_TEST_COMPUTE") != "nova":
        pytest.skip("This needs Nova with its fake driver: make handover-kills")
    hosts, nova = fake_hosts.start(HOSTS), FakeCloud()
    nova.compute.put("/os-quota-class-sets/default", {"quota_class_set": {"instances": -1, "cores": -1, "ram": -1}})
    cloud = SharedCloud(fake_hosts=True, options="timeout = 10")
    cloud.share(hosts)
    users = WorkingUsers(nova, hosts)
    for host in hosts * 2:
        users.create(host)
    cloud.hand_to("kilonova", *hosts[::4])
    return Trial(cloud, nova, users, hosts)


class Trial:
    def __init__(self, cloud, nova, users, hosts):
        self.cloud, self.nova, self.users, self._hosts = cloud, nova, users, cycle(hosts)

    def choose_host(self, side):
        """Return the next host that the other side owns."""
        if set((owners := self.cloud.list_owners()).values()) == {side}:
            self.cloud.hand_to(SIDES[side == "kilonova"], next(self._hosts))
            owners = self.cloud.list_owners()
        self.users.focus = next(host for host in self._hosts if owners[host] != side)
        return self.users.focus

    def interrupt(self, side, host, step, kill):
        """Call `kill` with the command's process when it announces a step. Return that line, if it has so many."""
        words = [*KILONOVA, *map(str, self.cloud.list_words(side, host, "--timeout", 60))]
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
            lines = [command.stderr.readline() for _ in range(step)]
            if lines[-1]:
                kill(command)
            command.stderr.read()
        self.assert_one_owner()
        return lines[-1].strip()

    def tries_again(self, side, host):
        done = subprocess.run([*KILONOVA, *map(str, self.cloud.list_words(side, host))], capture_output=True, text=True)
        print(done.stdout + done.stderr if done.returncode else "", end="")
        return done.returncode == 0

    def assert_one_owner(self):
        running = {line.split()[0] for line in control("status").splitlines() if line.endswith(" runs")}
        for host, side in self.cloud.list_owners().items():
            assert (f"kn-{host}" if side == "nova" else host) not in running, f"{host} is {side}'s"

    def assert_nothing_lost(self):
        """Compare the users' records with the API, the guests and Placement, when the tasks have ended."""
        wait_long(lambda: not self._find_differences(), explain=self._find_differences)
        self.assert_one_owner()
        assert "Conflict" not in (status := self.cloud.show_status())
        assert "being handed" not in status

    def _find_differences(self):
        users, listed = self.users, {row["id"]: row for row in self.nova.compute.get("/servers/detail")["servers"]}
        found = [f"{uuid} is lost" for uuid in users.servers.keys() - listed.keys()]
        found += [f"{uuid} is back" for uuid in users.deleted & listed.keys()]
        allocated = dict(sql(
            "SELECT DISTINCT a.consumer_id, p.name FROM placement.allocations a"
            " JOIN placement.resource_providers p ON p.id = a.resource_provider_id"
        ))  # fmt: skip
        guests = {uuid: host for host in self.cloud.list_owners() for uuid in fake_hosts.list_guests(host)}
        for uuid, row in listed.items():
            places = (row["OS-EXT-SRV-ATTR:host"], guests.pop(uuid, None), allocated.pop(uuid, None))
            if row["OS-EXT-STS:task_state"] or len(set(places)) > 1:
                found.append(f"{uuid} is {row['status']}, {row['OS-EXT-STS:task_state']}, on {places}")
            if uuid in users.servers and row["metadata"].get("value") not in users.values[uuid]:
                found.append(f"{uuid} has lost a change")
        return found + [f"{uuid} is left on {host}" for uuid, host in (guests | allocated).items()]


def crash(service, host, _command):
    """Kill a service. A host's own is left to the command."""
    for name in (host, f"kn-{host}") if service == "host" else (service,):
        control("call", "crash", name)
    if service != "host":
        control("start", service)


def expire_lease():
    """Save the seconds for which the next command would wait."""
    sql(f"UPDATE {NAME}_api.nova_leases SET expires_at = '2000-01-01' WHERE name = 'command'")


@pytest.mark.parametrize("side", SIDES)
def test_a_killed_command_is_repeated_or_turned_back(shared, side):
    for step in count(1):
        host, final = shared.choose_host(side), SIDES[(step + SIDES.index(side)) % 2]
        shared.users.failures.clear()
        with shared.users.working():
            line = shared.interrupt(side, host, step, subprocess.Popen.kill)
            if step != 5:
                expire_lease()
            shared.cloud.hand_to(final, host)
        print(f"killed at {line or 'no step'!r}, and handed to {final}: {dict(shared.users.counts)}", flush=True)
        assert [row for row in shared.users.failures if row[:2] != (host, 503)] == []
        assert shared.cloud.list_owners()[host] == final
        assert shared.nova.compute.get("/servers?status=ERROR")["servers"] == []
        shared.assert_nothing_lost()
        if not line:
            break
    assert step > 10


@pytest.mark.parametrize("side", SIDES)
def test_a_handover_ends_after_a_service_was_killed(shared, side):
    for step, service in enumerate(cycle(SERVICES), 1):
        host = shared.choose_host(side)

        with shared.users.working():
            line = shared.interrupt(side, host, step, partial(crash, service, host))
            wait_long(partial(shared.tries_again, side, host))
            if service == "host":  # as systemd would: the command may have seen a heartbeat before the crash
                control("start", host if side == "nova" else f"kn-{host}")
        print(f"killed {service} at {line or 'no step'!r}: {dict(shared.users.counts)}", flush=True)
        assert shared.cloud.list_owners()[host] == side
        shared.assert_nothing_lost()
        if not line:
            break
