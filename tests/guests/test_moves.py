"""One guest is migrated, resized, shelved and copied. Its count of boots and its files tell what has happened to it."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.guests.cloud import PATIENCE, Guest, GuestCloud, running, wait_long

LARGER = {"flavorRef": "84"}  # m1.micro
LIVE = {"host": None, "block_migration": "auto"}


@pytest.fixture(scope="module")
def guest(cloud: GuestCloud) -> Guest:
    return cloud.boot("traveller", config_drive=True)


def write(guest: Guest, words: str) -> None:
    guest.run(f"echo {words} >~/diary")  # without sync: a shutdown or the guest agent has to see to that


def read_boots_and_text(guest: Guest) -> tuple[int, str]:
    boots, words = guest.run("cat /var/lib/boots ~/diary").splitlines()
    return int(boots), words


def memory(guest: Guest) -> int:
    return int(guest.run("head -1 /proc/meminfo").split()[1]) // 1024


def migrate_live(guest: Guest) -> None:
    source = guest.host
    guest.cloud.admin.at("2.60").ok("POST", f"/servers/{guest.id}/action", {"os-migrateLive": LIVE})
    assert guest.becomes("ACTIVE").host != source
    assert not list(guest.cloud.directory.glob(f"hosts/{source}/**/*{guest.id}"))


def test_an_ssh_session_goes_on_over_a_live_migration_there_and_back(guest: Guest) -> None:
    shell = ["timeout", str(PATIENCE), *guest.ssh("sh")]
    with subprocess.Popen(shell, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:

        def ask(command: str) -> str:
            print(command, file=session.stdin, flush=True)
            return str(session.stdout.readline().strip())

        boots = ask("cat /var/lib/boots")
        ask("(until [ -e /tmp/stop ]; do echo $((++n)) >>~/count; sync; sleep 0.2; done) & echo")
        for _ in range(2):
            migrate_live(guest)
            assert ask("cat /var/lib/boots") == boots
            assert guest.id in ask("curl -s http://169.254.169.254/openstack/latest/meta_data.json; echo")
        on_disk = ask("touch /tmp/stop; wait; echo 3 >/proc/sys/vm/drop_caches; echo $(cat ~/count)").split()
    assert on_disk == [str(number) for number in range(1, max(2, len(on_disk)) + 1)]


@pytest.mark.full
def test_a_revert_forgets_what_happened_after_the_resize(guest: Guest) -> None:
    write(guest, "small")
    boots, host = guest.boots(), guest.host
    guest.act("resize", LARGER, then="VERIFY_RESIZE").booted("VERIFY_RESIZE")
    assert read_boots_and_text(guest) == (boots + 1, "small")
    large = memory(guest)
    write(guest, "large")
    guest.act("revertResize").booted()
    assert (read_boots_and_text(guest), guest.host) == ((boots + 1, "small"), host)
    assert memory(guest) < large - 50


@pytest.mark.full
def test_a_confirmation_keeps_the_larger_guest_running(guest: Guest) -> None:
    boots, small = guest.boots(), memory(guest)
    guest.act("resize", LARGER, then="VERIFY_RESIZE").booted("VERIFY_RESIZE")
    write(guest, "large")
    guest.act("confirmResize")
    assert read_boots_and_text(guest) == (boots + 1, "large")
    assert memory(guest) > small + 50
    assert len(list(guest.cloud.directory.glob(f"hosts/*/instances/{guest.id}*"))) == 1


@pytest.mark.full
def test_a_server_from_a_snapshot_has_the_files_of_that_moment(cloud: GuestCloud, guest: Guest) -> None:
    write(guest, "before")
    boots, action = guest.boots(), {"createImage": {"name": "moment"}}
    image = cloud.demo.at("2.45").ok("POST", f"/servers/{guest.id}/action", action)["image_id"]
    wait_long(lambda: cloud.demo.get(f"/images/{image}", service="/image/v2")["status"] == "active")
    write(guest.becomes("ACTIVE"), "after")
    twin = cloud.boot("twin", imageRef=image)
    assert (read_boots_and_text(guest), read_boots_and_text(twin)) == ((boots, "after"), (boots + 1, "before"))
    twin.delete()


@pytest.mark.full
def test_a_shelved_guest_comes_back_with_its_files_and_moves_on_without_its_image(guest: Guest) -> None:
    write(guest, "asleep")
    boots = guest.boots()
    guest.act("shelve", then="SHELVED_OFFLOADED")
    assert not list(guest.cloud.directory.glob(f"hosts/*/instances/{guest.id}*"))
    migrate_live(guest.act("unshelve").booted())
    assert read_boots_and_text(guest) == (boots + 1, "asleep")


@pytest.mark.full
def test_a_guest_finds_what_it_has_stored_in_its_firmware_and_its_tpm(tmp_path: Path) -> None:
    define_index = (
        "8002 0000002d 0000012a 40000001 00000009 40000009 0000 00 0000 0000 000e 01500001 000b 00040004 0000 0008"
    )
    escaped = "".join(f"\\{byte:03o}" for byte in bytes.fromhex(define_index))
    ask_tpm = f"printf '{escaped}' >/tmp/order; (dd </tmp/order >&3; dd count=1 <&3) 3<>/dev/tpm0 | od -An -tx1 -j8 -N2"
    done, exists_already = "00 00", "01 4c"
    mount = "modprobe efivarfs; cd /sys/firmware/efi; mount -t efivarfs none efivars"
    variable = "efivars/Diary-12345678-1234-1234-1234-123456789012"
    (tmp_path / "tpm.conf").write_text("[libvirt]\nswtpm_enabled = true\n")
    with running(tmp_path / "state", "--hosts=2", f"--config-file={tmp_path}/tpm.conf") as cloud:
        properties = {"hw_firmware_type": "uefi", "hw_machine_type": "q35", "hw_tpm_version": "2.0"}
        cloud.admin.at("2.1").ok("POST", f"/images/{cloud.image}/metadata", {"metadata": properties})
        guest = cloud.boot("trusted", **LARGER)
        guest.run(f"{mount}; printf '\\7\\0\\0\\0mine' >{variable}")
        assert guest.run(ask_tpm) == done
        migrate_live(guest)
        assert guest.run(ask_tpm) == exists_already
        guest.act("migrate", then="VERIFY_RESIZE").act("confirmResize").booted()
        assert (guest.run(f"{mount}; cat {variable}")[4:], guest.run(ask_tpm)) == ("mine", exists_already)
        cloud.demo.refused(400, "POST", f"/servers/{guest.id}/action", {"shelve": None})
