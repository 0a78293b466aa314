"""Two hosts with running QEMU guests change between Nova 34 and Kilonova, one at a time."""

import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest

from tests.openstack.access import HOSTS, User, control
from tests.openstack.project import new_project
from tests.takeover import guests, two_hosts
from tests.takeover.gradual.shared_cloud import SharedCloud

METADATA = "wget -qO- http://169.254.169.254/openstack/latest/meta_data.json"


@pytest.fixture
def project(tmp_path):
    if os.environ.get("KILONOVA_TEST_VARIANT") != "takeover":
        pytest.skip("This needs Nova on two libvirt hosts: make handover-guests")
    with new_project(tmp_path) as made:
        yield made


def boot_on(project, host, kinds):
    compute = project.admin.compute
    (other,) = (row for row in compute.get("/os-services?binary=nova-compute")["services"] if row["host"] != host)
    compute.put(f"/os-services/{other['id']}", {"status": "disabled"})
    booted = guests.boot(project, kinds)
    compute.put(f"/os-services/{other['id']}", {"status": "enabled"})
    assert {guest.server.host for guest in booted} == {host}
    return booted


@contextmanager
def working_on(server):
    """Change and read a server during the block, which fails if one of these requests does."""
    name = server.project.admin.identity.get(f"/projects/{server.project.id}")["project"]["name"]
    compute, stop, rounds = User(name, name).compute, threading.Event(), []

    def work():
        for number in map(str, count()):
            compute.put(server.path, {"server": {"description": number}})
            compute.post(f"{server.path}/metadata", {"metadata": {"round": number}})
            compute.post(f"{server.path}/action", {"os-getConsoleOutput": {"length": 1}})
            (listed,) = (row for row in compute.get("/servers/detail")["servers"] if row["id"] == server.id)
            assert (listed["description"], listed["metadata"]["round"], listed["status"]) == (number, number, "ACTIVE")
            rounds.append(number)
            if stop.wait(0.3):
                return

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
        worker.result()
    assert len(rounds) > 1


def hand(cloud, side, host, running):
    """Hand a host over, while each guest has a connection, and a client works on a server of the other host."""
    processes = [guest.get_process() for guest in running]
    cloud.hand_to(side, host, "--dry-run")
    with ExitStack() as stack:
        connections = [stack.enter_context(guest.connected()) for guest in running]
        with working_on(next(guest.server for guest in running if guest.server.host != host)):
            cloud.hand_to(side, host)
        for echo in connections:
            echo()
    assert [guest.get_process() for guest in running] == processes
    assert cloud.list_owners()[host] == side
    assert "Conflict" not in (status := cloud.show_status())
    assert "set aside" not in status
    for guest in running:
        assert json.loads(guest.server.run(METADATA))["uuid"] == guest.server.id


def test_one_host_goes_over_back_and_over_again_and_then_the_other(project):
    kept, doomed, suspended = boot_on(project, "host1", ["disks", "plain", "plain"])
    suspended.server.act("suspend", then="SUSPENDED")
    (other,) = boot_on(project, "host2", ["volume"])
    volume = project.new_volume()
    cloud = SharedCloud(fake_hosts=False)
    for host in HOSTS:
        cloud.write_agent_file(host)
    cloud.share(["nova-compute1", "nova-compute2"])

    hand(cloud, "kilonova", "host1", [kept, doomed, other])
    two_hosts.start_locked_out("host1")
    response = project.admin.compute.send("POST", f"{kept.server.path}/action", {"migrate": {"host": "host2"}})
    assert (response.status_code, "cannot move between the two" in response.text) == (400, True)
    doomed.server.delete()
    kept.operate("hard_reboot")
    (born,) = boot_on(project, "host1", ["disks"])
    born.server.write(born.server.attach(volume), "written with Kilonova")
    other.operate("hard_reboot")

    hand(cloud, "nova", "host1", running := [kept, born, other])
    suspended.operate("resume")
    suspended.server.delete()
    assert born.server.read(born.server.disk_of(volume)) == "written with Kilonova"
    born.server.detach(volume)
    born.operate("migrate_live", "migrate_live")
    kept.operate("hard_reboot")
    assert project.member.compute.lacks(doomed.server.path)

    hand(cloud, "kilonova", "host1", running)
    assert "host host2: It is Nova's, and has 1 server." in cloud.finish(code=1)
    born.operate("hard_reboot")
    hand(cloud, "kilonova", "host2", running)
    cloud.finish()
    control("stop", "private-api", "private-metadata", "nova-conductor", "nova-scheduler")
    for guest in running:
        guest.operate("migrate_live")
    project.new_flavor()
