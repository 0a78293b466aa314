"""One guest goes through all states and outlives each process. Its boot count and files are checked."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

import pytest

from kilonova.cmd.support import state_dir
from tests.guests.cloud import Guest, GuestCloud, wait_long
from tests.guests.outside import GREETING


@pytest.fixture(scope="module")
def guest(cloud: GuestCloud) -> Guest:
    return cloud.boot("life")


@contextmanager
def booting(guest: Guest, times: int) -> Iterator[str]:
    """The guest boots so often in the block. It keeps a note on its disk, and one in its memory unless it boots."""
    note = uuid4().hex
    before = int(guest.run(f"echo {note} | tee /run/note >~/note; sync; cat /var/lib/boots"))
    yield note
    after = guest.run("cat /var/lib/boots ~/note /run/note || true").split()
    assert after == [str(before + times), note, *([] if times else [note])]


@pytest.mark.parametrize(("halt", "status", "go"), [("pause", "PAUSED", "unpause"), ("suspend", "SUSPENDED", "resume")])
def test_a_halted_guest_goes_on_with_the_time_of_its_host(guest: Guest, halt: str, status: str, go: str) -> None:
    with booting(guest, 0):
        guest.run("date -s 2001-01-01")
        before = int(time.time())
        guest.act(halt, then=status)
        assert bool(guest.qemu()) == (halt == "pause")
        guest.act(go)
        assert int(guest.run("date +%s")) >= before


def test_stop_lets_the_guest_save_its_files(guest: Guest) -> None:
    with booting(guest, 1):
        guest.run("echo cached >~/unsynced")
        guest.act("os-stop", then="SHUTOFF")
        assert not guest.qemu()
        assert guest.act("os-start").booted().run("cat ~/unsynced") == "cached"


@pytest.mark.full
@pytest.mark.parametrize(("kind", "shutdowns"), [("SOFT", 1), ("HARD", 0)])
def test_only_a_soft_reboot_asks_the_guest(guest: Guest, kind: str, shutdowns: int) -> None:
    before = guest.console().count("GUEST: shutting down")
    with booting(guest, 1):
        guest.act("reboot", {"type": kind}).booted()
    assert guest.console().count("GUEST: shutting down") == before + shutdowns


@pytest.mark.full
def test_a_rescue_system_repairs_the_disk_of_the_guest(guest: Guest) -> None:
    with booting(guest, 1) as note:
        guest.act("rescue", {}, then="RESCUE").booted("RESCUE")
        repair = "mount /dev/vdb2 /mnt && cat /var/lib/boots /mnt$HOME/note && touch /mnt/repaired && umount /mnt"
        assert guest.run(repair).split() == ["1", note]
        guest.act("unrescue").booted().run("test -e /repaired")


@pytest.mark.full
def test_unrescue_saves_the_repairs_and_lets_no_login_reach_the_rescue_system(guest: Guest) -> None:
    guest.act("rescue", {}, then="RESCUE").booted("RESCUE")
    slow = r"printf '#!/bin/sh\necho GUEST: busy >/dev/console; sleep 15; shutdown\n' >/etc/acpi/PWRF/00000080"
    guest.run(f"{slow} && mount /dev/vdb2 /mnt && echo cached >/mnt/unsynced")
    guest.cloud.admin.ok("POST", f"/servers/{guest.id}/action", {"unrescue": None})
    guest.says("GUEST: busy")
    assert guest.run("cat /unsynced") == "cached"
    guest.booted()


def test_a_rebuilt_guest_has_a_new_disk_and_its_old_address(cloud: GuestCloud, guest: Guest) -> None:
    address = guest.fixed_ip
    guest.run("touch ~/old; sync")
    guest.act("rebuild", {"imageRef": cloud.image}).booted()
    assert (guest.run("cat /var/lib/boots; ls /root"), guest.fixed_ip) == ("1", address)


def _has_its_network(guest: Guest, outside: str) -> None:
    """DHCP, metadata, the outside and the floating IP work, at once or soon."""
    fetch = f"timeout 5 wget -qO- 169.254.169.254/openstack/latest/meta_data.json {outside}"
    command = f"udhcpc -nq -T 1 -s /bin/true && {fetch} || true"
    wait_long(lambda: guest.id in (said := guest.run(command)) and GREETING in said)


@pytest.mark.parametrize("victim", ["libvirtd", "dhcp", "uplink", "keeper", "anchor"])
def test_a_guest_outlives_each_process_of_the_rootless_namespace(
    cloud: GuestCloud, guest: Guest, outside: str, victim: str
) -> None:
    def pids() -> set[int]:
        return {pid for name, pid in cloud.rootless.get_pids().items() if name.startswith(victim)}

    with booting(guest, 0):
        killed = pids()
        assert killed
        for pid in killed:
            os.kill(pid, signal.SIGKILL)
        wait_long(lambda: pids() - killed)
        _has_its_network(guest, outside)
        guest.act("pause", then="PAUSED").act("unpause")


def test_a_guest_outlives_the_control_plane(cloud: GuestCloud, guest: Guest, outside: str) -> None:
    with booting(guest, 0):
        os.kill(cloud.pid, signal.SIGKILL)
        wait_long(lambda: state_dir.read_process_info(cloud.directory) is None)
        cloud.start()
        _has_its_network(guest, outside)
        guest.act("pause", then="PAUSED").act("unpause")


def test_a_server_whose_qemu_is_killed_is_shut_off_and_starts_again(guest: Guest) -> None:
    with booting(guest, 1):
        os.kill(guest.qemu()[0], signal.SIGKILL)
        guest.becomes("SHUTOFF").act("os-start").booted()


def test_a_deleted_server_leaves_no_process_file_or_tap(cloud: GuestCloud, guest: Guest) -> None:
    port = guest.port["id"][:11]
    assert port in cloud.rootless.run(["ip", "link"])
    guest.delete()
    assert not guest.qemu()
    assert not list(cloud.directory.rglob(f"*{guest.id}*"))
    wait_long(lambda: port not in cloud.rootless.run(["sh", "-c", "ip link; nft list ruleset"]))
