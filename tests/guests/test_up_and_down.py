"""The commands around a cloud with QEMU guests, in a directory with an awkward path. The guest is a boot sector."""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Iterator

import pytest

from kilonova.rootless import libvirtd, processes
from tests.guests import boot_sector
from tests.guests.cloud import Guest, GuestCloud, wait_long
from tests.support import resources


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuestCloud]:
    cloud = GuestCloud(tmp_path_factory.mktemp("own") / "Zoë's home, 100% & more" / ("long" * 30), ())
    cloud.start()
    yield cloud
    cloud.kilonova("down", "--guests", "--timeout=10")


@pytest.fixture
def guest(own: GuestCloud) -> Guest:
    """The cloud's only guest, running. Tests share it as long as it exists."""
    if not own.demo.get("/servers")["servers"]:
        disk = own.directory.with_name("tiny.raw")
        disk.write_bytes(boot_sector.DISK)
        own.kilonova("image", "add", disk, "--name=tiny")
        own.create("first", security_groups=[{"name": "default"}]).becomes("ACTIVE").says(boot_sector.READY)
    found = own.guests[-1]
    return found.act("os-start") if found.show()["status"] == "SHUTOFF" else found


def test_the_banner_mentions_kvm_and_memory_and_there_is_no_blank_image(own: GuestCloud) -> None:
    for words in ("1 QEMU hypervisor.", "KVM", "GiB of memory", "image tiny", "ssh first"):
        assert words in own.greeting
    assert not [image for image in own.demo.get("/images")["images"] if image["name"] != "tiny"]


def test_a_program_inside_has_its_user_and_the_usual_url(own: GuestCloud) -> None:
    code = f"import os, urllib.request as r; print(os.getuid(), r.urlopen('{own.url}/healthz').status)"
    assert own.kilonova("inside", "env", "no_proxy=*", sys.executable, "-c", code) == f"{os.getuid()} 200"


@pytest.mark.usefixtures("guest")
def test_more_memory_than_the_machine_has_is_no_valid_host(own: GuestCloud) -> None:
    own.admin.ok("POST", "/flavors", {"flavor": {"name": "huge", "id": "huge", "ram": 2**24, "vcpus": 1, "disk": 1}})
    own.admin.ok("PUT", "/os-quota-class-sets/default", {"quota_class_set": {"ram": -1}})
    huge = Guest(own, resources.create(own.demo, name="huge", flavorRef="huge", imageRef=own.image), "huge")
    fault = huge.becomes("ERROR").show()["fault"]["message"]
    huge.delete()
    assert "No valid host" in fault
    assert "memory" in fault


@pytest.mark.full
def test_a_snapshot_brings_back_guest_and_volume_after_a_reset(own: GuestCloud, guest: Guest) -> None:
    volume = own.demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service=resources.VOLUME)["volume"]["id"]
    wait_long(lambda: own.demo.get(f"/volumes/{volume}", service=resources.VOLUME)["volume"]["status"] == "available")
    (file,) = (own.directory / "volumes").rglob(f"*{volume}*")
    with file.open("r+b") as data:
        data.write(b"kept")
    console = guest.console()
    own.kilonova("snapshot", "save", "one")
    assert libvirtd.count_guests(own.rootless) == 1
    own.kilonova("reset")
    assert (libvirtd.count_guests(own.rootless), file.exists()) == (0, False)
    assert "t001" not in own.rootless.run(["ip", "link"])
    own.kilonova("snapshot", "restore", "one")
    assert libvirtd.count_guests(own.rootless) == 1
    assert guest.becomes("ACTIVE").console() == console  # it has not booted again
    with file.open("rb") as data:
        assert data.read(4) == b"kept"
    assert file.stat().st_blocks < 2**15


@pytest.mark.full
def test_the_cloud_recovers_when_every_process_of_the_rootless_namespace_is_killed(
    own: GuestCloud, guest: Guest
) -> None:
    identity = own.rootless.get_identity()
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for member in own.rootless.layout.list_members():
            member.signal(number)
    guest.becomes("SHUTOFF").act("os-start")
    assert own.rootless.get_identity() != identity


@pytest.mark.usefixtures("guest")
def test_the_banner_suggests_a_login_if_guests_are_running(own: GuestCloud) -> None:
    own.kilonova("down")
    own.start()
    assert "ssh SERVER" in own.greeting
    assert "server create" not in own.greeting


def test_guests_outlive_down_until_they_are_ended(own: GuestCloud, guest: Guest) -> None:
    assert json.loads(own.kilonova("status", "-f", "json"))["guests"] == 1
    assert "1 guest keeps running" in own.kilonova("down")
    pids = own.rootless.get_pids().values()
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    assert own.kilonova("down", "--guests").endswith("Ended 1 guest. Disks are kept.")
    assert (own.rootless.layout.list_members(), own.rootless.runtime_dir.exists()) == ([], False)
    own.start()
    guest.becomes("SHUTOFF")


@pytest.mark.usefixtures("guest")
def test_fresh_leaves_nothing_of_a_killed_cloud(own: GuestCloud) -> None:
    pids = [*own.rootless.get_pids().values(), *(member.pid for member in own.rootless.layout.list_members())]
    os.kill(own.pid, signal.SIGKILL)
    wait_long(lambda: not processes.find(own.pid))
    assert "simulated" in own.kilonova("up", "--fresh", "--detach", "--port=0")
    assert not any(map(processes.find, pids))
    assert not own.rootless.runtime_dir.exists()
