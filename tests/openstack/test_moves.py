"""Live migration and evacuation of a member's servers by an administrator."""

import re
import subprocess
import time
from contextlib import contextmanager
from itertools import pairwise

import pytest

from kilonova.workflows.steps.agent_commands import AGENT_DOWN_S, CHECK_INTERVAL_S
from tests.openstack.access import HOSTS, control, failed, other_host, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MIGRATE

AGENTS = ("kn-agent1", "kn-agent2")
LONGEST_GAP = 2.0  # seconds


def boot_with_marks(project, root):
    """Return a guest and its data volume. It has written to both disks."""
    server, volume = project.boot(**(project.root_volume() if root == "volume" else {})), project.new_volume()
    server.write("/mark", "kept")
    server.write(server.attach(volume), "data")
    return server, volume


@pytest.mark.parametrize("root", ["image", "volume"])
def test_a_guest_runs_on_through_live_migrations(project, root):
    server, volume = boot_with_marks(project, root)
    boot_id = server.run(BOOT_ID)
    for _ in range(2):
        destination = other_host(server.host)
        server.act("os-migrateLive", MIGRATE, user=project.admin)
        assert (server.host, server.run(BOOT_ID)) == (destination, boot_id)
        assert (server.read("/mark"), server.read(server.disk_of(volume))) == ("kept", "data")
        assert_no_leftovers(project)


@pytest.mark.parametrize(("root", "mark"), [("image", ""), ("volume", "kept")])
def test_an_evacuated_guest_has_its_volumes_and_the_failed_host_cleans_up(project, root, mark):
    server, volume = boot_with_marks(project, root)
    source = server.host
    with failed(project, source):
        virsh(source, "destroy", server.domain)
        server.act("evacuate", {}, then="SHUTOFF", user=project.admin)
        server.act("os-start")
        assert server.booted().host == other_host(source)
        assert (server.read("/mark"), server.read(server.disk_of(volume))) == (mark, "data")
    assert_no_leftovers(project)


def test_an_evacuation_that_asks_for_the_local_disks_fails_without_shared_storage(project):
    server, compute = project.boot(), project.admin.compute_2_13
    source = server.host
    with failed(project, source):
        virsh(source, "destroy", server.domain)
        compute.post(f"{server.path}/action", {"evacuate": {"onSharedStorage": True}})
        wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
        assert "onSharedStorage is true, but" in server.show()["fault"]["message"]
        assert server.host == source
        compute.post(f"{server.path}/action", {"evacuate": {"onSharedStorage": False}})
        wait_long(lambda: server.show()["status"] == "ACTIVE", explain=server.show)
        assert server.booted().host == other_host(source)
    assert_no_leftovers(project)


@pytest.mark.parametrize("source", HOSTS)  # the router's gateway is on the first
def test_a_guest_keeps_its_network_through_a_live_migration_without_a_conductor(project, source, tmp_path):
    server = project.boot()
    if server.host != source:
        server.act("os-migrateLive", MIGRATE, user=project.admin)
    domain = server.domain
    virsh(source, "migrate-setspeed", domain, "1")  # MiB/s, so that it cannot end before the conductor is stopped

    with pinging(server.address, tmp_path / "ping") as replies:
        project.admin.compute.post(f"{server.path}/action", {"os-migrateLive": MIGRATE})
        wait_long(lambda: "Outgoing migration" in virsh(source, "domjobinfo", domain))
        with stopped("kn-conductor"):
            virsh(source, "migrate-setspeed", domain, "1000")
            wait_long(lambda: domain not in virsh(source, "list", "--name"))
            await_more(replies)
            assert server.show()["status"] == "MIGRATING"
        assert server.becomes("ACTIVE").host == other_host(source)
        await_more(replies)

    gap = max(later - earlier for earlier, later in pairwise(replies()))
    print(f"The longest gap between replies was {gap:.2f} s.")
    assert gap < LONGEST_GAP
    assert_no_leftovers(project)


def test_a_live_migration_that_completes_without_both_agents_ends_on_the_destination(project):
    server = project.boot()
    checksum, boot_id, source, domain = server.fill(), server.run(BOOT_ID), server.host, server.domain
    virsh(source, "migrate-setspeed", domain, "1")
    project.admin.compute.post(f"{server.path}/action", {"os-migrateLive": MIGRATE})
    wait_long(lambda: "Outgoing migration" in virsh(source, "domjobinfo", domain))
    try:
        for agent in AGENTS:
            control("signal", "KILL", agent)
        virsh(source, "migrate-setspeed", domain, "1000")
        wait_long(lambda: domain not in virsh(source, "list", "--name"))
        services = "/os-services?binary=nova-compute"
        wait_long(lambda: {row["state"] for row in project.admin.compute.get(services)["services"]} == {"down"})
        time.sleep(AGENT_DOWN_S + 2 * CHECK_INTERVAL_S)  # after which other workflows give up
        assert server.show()["status"] == "MIGRATING"
    finally:
        control("start", *AGENTS)
    assert (server.becomes("ACTIVE").host, server.run(BOOT_ID)) == (other_host(source), boot_id)
    assert server.checksum() == checksum
    assert_no_leftovers(project)


def await_more(replies):
    wanted = len(replies()) + 30
    wait_long(lambda: len(replies()) >= wanted)


@contextmanager
def stopped(process):
    control("signal", "STOP", process)
    try:
        yield
    finally:
        control("signal", "CONT", process)


@contextmanager
def pinging(address, log):
    """Ping ten times a second. Yields a function that returns the times of the replies so far."""

    def replies():
        return [float(time) for time in re.findall(r"^\[([\d.]+)\] \d+ bytes from", log.read_text(), re.MULTILINE)]

    with log.open("w") as file, subprocess.Popen(["ping", "-Dn", "-i0.1", address], stdout=file) as ping:
        try:
            wait_long(replies)
            yield replies
        finally:
            ping.terminate()
