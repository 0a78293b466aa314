"""Snapshots, resizes and evacuations of the libvirt driver: what happens to disks, UEFI variables and TPMs."""

from __future__ import annotations

import itertools
import os
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kilonova.bus.guest import GuestSpec, Image
from kilonova.clients.images import ImageNotFound
from kilonova.core import ids, states
from kilonova.disk_images import qemu_img
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.migration import tpm
from tests.guests import boot_sector
from tests.guests.harnesses import Hosts
from tests.guests.host_pairs import HostPair, LiveMigrationRun, long, paired

SECRET = b"only in this TPM"


class Killed(BaseException):
    """The agent has died."""


HOSTS = "one", "two"


def written(pair: HostPair, spec: GuestSpec, byte: int = 1) -> GuestSpec:
    pair.driver.start("one", spec)
    pair.write("one", spec, byte)
    return spec


def test_a_live_snapshot_has_the_whole_disk_also_after_a_kill(hosts: Hosts, monkeypatch: pytest.MonkeyPatch) -> None:
    def die(*_: object) -> None:
        raise Killed

    with paired(hosts.driver(), snapshot_compression=True) as pair:
        spec, image = written(pair, hosts.guest(disks=(hosts.volume(),), config_drive=True), 7), ids.new_uuid()
        pair.driver.start("one", spec)
        before = pair.domain("one", spec).XMLDesc(), set(pair.file("one", spec, ".").iterdir())
        with monkeypatch.context() as patch:
            patch.setattr("kilonova.virt.libvirt.guest.domains.wait_until", die)
            with pytest.raises(Killed):
                pair.driver.snapshot("one", spec.uuid, image)
        pair.driver.snapshot("one", spec.uuid, image)
        assert (pair.domain("one", spec).XMLDesc(), set(pair.file("one", spec, ".").iterdir())) == before
        assert pair.read("one", pair.boot(hosts.guest(image=Image(image)))) == 7


@pytest.mark.parametrize(("to", "shared"), [long("one", False), long("two", False), ("two", True)])
def test_a_revert_brings_back_the_disk_and_a_confirmation_keeps_the_new_one(
    hosts: Hosts, to: str, shared: bool
) -> None:
    with paired(hosts.driver(), shared=shared) as pair:
        spec, driver = written(pair, hosts.guest(vifs=(hosts.port(),))), pair.driver
        migration = pair.resize("one", to, replace(spec, root_gb=2))
        assert sum(used.disk_gb for used in driver.usage(["one", "two"]).values()) == 3
        pair.write(to, spec, 2)
        for host, version, byte in (("one", "original", 1), (to, "copy", 2), ("one", "original", 1)):
            driver.activate(host, spec.uuid, migration, version)  # a literal in a tuple
            assert pair.read(host, spec) == byte
        driver.discard(to, spec.uuid, migration, "copy", ())
        assert pair.remains("two") == []
        driver.discard("one", spec.uuid, pair.resize("one", to, replace(spec, root_gb=3)), "original", ())
        driver.power(to, spec.uuid, "running", 0)
        assert (pair.read(to, spec), qemu_img.info(pair.file(to, spec), "qcow2").virtual_size) == (1, 3 << 30)


@pytest.mark.parametrize("to", ["one", long("two")])
def test_a_kill_at_any_rename_of_a_resize_loses_nothing(hosts: Hosts, to: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def surviving(call: Callable[..., Any], *arguments: Any) -> None:
        try:
            call(*arguments)
        except Killed:
            call(*arguments)

    def rename(old: Path, new: Path) -> Path:
        for moment in ("before", "after"):
            if moment == "after":
                os.rename(old, new)
            if next(moments) == fatal:
                raise Killed
        return new

    with paired(hosts.driver(), shared=True) as pair:
        spec, driver = written(pair, hosts.guest()), pair.driver
        monkeypatch.setattr(Path, "rename", rename)
        for fatal in itertools.count():
            moments, migration = itertools.count(), ids.new_uuid()
            surviving(
                driver.unpack, to, replace(spec, name="copy"), migration, driver.pack("one", spec.uuid, migration)
            )
            surviving(driver.activate, "one", spec.uuid, migration, "original")
            surviving(driver.discard, to, spec.uuid, migration, "copy", ())
            assert (driver.guest("one", spec.uuid).name, pair.read("one", spec)) == (spec.name, 1)
            assert [*driver.guests("two"), *driver.hypervisor("one").list_inactive_versions()] == []
            if next(moments) <= fatal:
                break
        assert fatal == 8


@pytest.mark.parametrize(("to", "shared"), [("one", False), ("two", True)])
def test_no_discard_deletes_an_original_that_is_kept(hosts: Hosts, to: str, shared: bool) -> None:
    with paired(hosts.driver(), shared=shared) as pair:
        spec, driver = written(pair, hosts.guest()), pair.driver
        migration = pair.resize("one", to, spec)
        driver.keep_original("one", spec.uuid, migration)  # it is not the active one
        assert driver.mark(to, spec.uuid) == f"{migration}.copy"
        assert driver.has_shared_files("one", spec.uuid) == shared
        for _ in range(2):
            driver.activate("one", spec.uuid, migration, "original")
            driver.keep_original("one", spec.uuid, migration)
        driver.discard(to, spec.uuid, migration, "copy", ())
        driver.discard("one", spec.uuid, migration, "original", ())
        assert (driver.mark("one", spec.uuid), pair.read("one", spec)) == (f"{migration}.kept", 1)


def test_a_late_destination_leaves_the_disks_of_an_undone_resize_alone(hosts: Hosts) -> None:
    with paired(hosts.driver(), shared=True) as pair:
        spec, migration = written(pair, hosts.guest()), ids.new_uuid()
        packed = pair.driver.pack("one", spec.uuid, migration)
        pair.driver.activate("one", spec.uuid, migration, "original")
        with pytest.raises(GuestFailed, match="undone"):
            pair.driver.unpack("two", spec, migration, packed)
        pair.driver.remove("two", spec.uuid, ())
        assert pair.read("one", spec) == 1


def test_a_start_makes_no_new_disk_while_a_resize_has_set_the_old_one_aside(hosts: Hosts) -> None:
    with paired(hosts.driver(), shared=True) as pair:
        spec = written(pair, hosts.guest())
        migration = pair.resize("one", "two", spec)
        pair.driver.remove("two", spec.uuid, ())
        with pytest.raises(GuestFailed, match="set aside"):
            pair.driver.start("one", spec)
        pair.driver.activate("one", spec.uuid, migration, "original")
        assert pair.read("one", spec) == 1


@pytest.mark.parametrize("transport", ["ssh", long("rsync")])
def test_disks_and_a_deleted_image_come_over_ssh(
    hosts: Hosts, transport: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The command `ssh` is a script here, which runs its command where alone the source's files can be seen."""

    def deleted(image: str) -> None:
        raise ImageNotFound(image=image)

    with paired(hosts.driver(), remote_filesystem_transport=transport, migration_inbound_addr="%s.invalid") as pair:
        spec, migration = written(pair, hosts.guest(image=hosts.images.add(boot_sector.DISK))), ids.new_uuid()
        (tmp_path / "far away").symlink_to(pair.driver.hypervisor("one").instances_path)
        packed = {**pair.driver.pack("one", spec.uuid, migration), "path": f"far away/{spec.uuid}"}
        monkeypatch.setattr(hosts.images, "image", deleted)
        monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
        (ssh := tmp_path / "ssh").touch(0o700)
        ssh.write_text("#!/bin/sh\necho Permission denied >&2; exit 255")
        with pytest.raises(GuestFailed, match="Permission denied"):
            pair.driver.unpack("two", spec, migration, packed)
        pair.driver.discard("two", spec.uuid, migration, "copy", ())
        assert pair.remains("two") == []
        ssh.write_text(f'#!/bin/sh\nuntil [ "$1" = one.invalid ]; do shift; done; shift; cd {tmp_path}; sh -c "$*"')
        pair.driver.unpack("two", spec, migration, packed)
        assert pair.read("two", spec) == 1


def test_neither_a_failed_evacuation_nor_the_returning_host_deletes_shared_disks(hosts: Hosts) -> None:
    with paired(hosts.driver(), shared=True) as pair:
        spec, driver = written(pair, hosts.guest()), pair.driver
        assert driver.has_shared_files("two", spec.uuid)
        driver.start("two", spec, paused=True)
        assert driver.has_shared_files("two", spec.uuid)  # the command may be repeated
        for _ in range(2):
            driver.remove("two", spec.uuid, ())
        assert (pair.remains("two"), pair.read("one", spec)) == ([], 1)
        driver.start("two", spec, paused=True)
        driver.power("two", spec.uuid, "running", 0)
        driver.remove("one", spec.uuid, ())
        assert (pair.remains("one"), pair.read("two", spec)) == ([], 1)


def store_in_tpm(state: Path) -> None:
    """Send TPM2_NV_DefineSpace with SECRET as the password of the new index."""
    command = (
        "8002 0000003d 0000012a 40000001 00000009 40000009 0000 00 0000 0010{} 000e 01500001 000b 00040004 0000 0008"
    )
    ours, theirs = socket.socketpair()
    options = ["--tpmstate", f"dir={state}", f"--fd={theirs.fileno()}", "--flags", "not-need-init,startup-clear"]
    with subprocess.Popen(["swtpm", "socket", "--tpm2", *options], pass_fds=[theirs.fileno()]) as swtpm, ours:
        theirs.close()
        ours.sendall(bytes.fromhex(command.format(SECRET.hex())))
        answer = ours.recv(100)
        swtpm.terminate()
    assert answer[6:10] == bytes(4)


@pytest.mark.parametrize("shared", [False, long(True)])
def test_uefi_variables_secure_boot_and_the_tpm_survive_every_move(hosts: Hosts, shared: bool) -> None:
    """The guest stays paused, since its firmware takes seconds to boot."""
    firmware = {"hw_firmware_type": "uefi", "hw_machine_type": "q35", "os_secure_boot": "required"}
    spec = hosts.guest(image=hosts.images.add(boot_sector.DISK, hw_tpm_version="2.0", **firmware), memory_mb=128)

    def intact(host: str) -> None:
        assert driver.start(host, spec, paused=True).power_state == states.POWER_PAUSED
        assert "secure='yes'" in pair.domain(host, spec).XMLDesc()
        assert pair.file(host, spec, "nvram.fd").read_bytes() == variables
        assert SECRET in (driver.hypervisor(host).tpm_path / spec.uuid / "tpm2/tpm2-00.permall").read_bytes()

    with paired(hosts.driver(), shared=shared) as pair:
        driver = pair.driver
        driver.start("one", spec, paused=True)
        driver.power("one", spec.uuid, "shutdown", 0)
        tpm.save(driver.hypervisor("one"), spec.uuid)
        store_in_tpm(pair.file("one", spec, "tpm/tpm2"))
        variables = pair.file("one", spec, "nvram.fd").read_bytes()[:-4] + b"mine"
        assert "KEK".encode("utf-16-le") in variables, "the keys of secure boot are enrolled"
        pair.file("one", spec, "nvram.fd").write_bytes(variables)
        migration = pair.resize("one", "one", spec)
        intact("one")
        driver.activate("one", spec.uuid, migration, "original")
        driver.discard("one", spec.uuid, migration, "copy", ())
        intact("one")
        driver.discard("one", spec.uuid, pair.resize("one", "two", spec), "original", ())
        intact("two")
        LiveMigrationRun(pair, spec, back=True).prepare().finish()
        driver.remove("one", spec.uuid, (), keep="all")
        intact("one")
