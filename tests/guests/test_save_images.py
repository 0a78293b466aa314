"""What a power failure of the host must not take from a suspended guest, and what it must not bring back."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.core import states
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import offline_guest_control

HOST = "one"
COMPLETE, INCOMPLETE = b"LibvirtQemudSave", b"LibvirtQemudPart"


@pytest.fixture
def server(hosts, driver):
    return driver.start(HOST, hosts.guest()).server


@pytest.fixture
def image(driver, server):
    host = driver.hypervisor(HOST)
    return host.save_path / f"{domains.get(host, server).name()}.save"


@pytest.fixture
def synced(driver, server, image, monkeypatch):
    """For each sync: the image's first bytes, or for its directory whether it has the image, and the power state."""
    seen, fsync = [], os.fsync

    def record(descriptor):
        path = Path(f"/proc/self/fd/{descriptor}").readlink()
        if path == image.resolve():
            seen.append(os.pread(descriptor, len(COMPLETE), 0))
        elif path == image.parent.resolve():
            seen.append((image.exists(), domains.get_power_state(domains.get(driver.hypervisor(HOST), server))))
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", record)
    return seen


def test_a_complete_image_is_on_disk_when_a_suspend_ends_also_if_it_is_repeated(driver, server, synced):
    for _ in range(2):
        synced.clear()
        driver.power(HOST, server, "suspended", 0)
        assert synced == [COMPLETE, (True, states.POWER_SUSPENDED)]


def test_so_is_that_of_a_guest_that_is_saved_with_its_cloud(driver, synced, tmp_path):
    offline_guest_control.save(driver.hypervisor(HOST), tmp_path / "saved")
    assert synced == [COMPLETE, (True, states.POWER_SUSPENDED)]


def test_a_resumed_guest_runs_only_when_the_deletion_of_its_image_is_on_disk(driver, server, synced):
    driver.power(HOST, server, "suspended", 0)
    driver.power(HOST, server, "running", 0)
    assert synced[-1] == (False, states.POWER_PAUSED)
    assert driver.guest(HOST, server).power_state == states.RUNNING


def test_a_discarded_image_is_gone_from_the_disk_when_its_guest_has_started(driver, server, synced):
    for target in ("suspended", "shutdown", "running"):
        driver.power(HOST, server, target, 0)
    assert synced[-1] == (False, states.RUNNING)


def test_a_suspend_that_has_left_an_incomplete_image_fails_and_the_guest_can_boot_again(driver, server, image):
    driver.power(HOST, server, "suspended", 0)
    with image.open("r+b") as file:
        file.write(INCOMPLETE)
    with pytest.raises(GuestFailed, match="incomplete"):
        driver.power(HOST, server, "suspended", 0)
    spec = driver.spec(HOST, server)
    driver.remove(HOST, server, (), keep="all")  # as in a hard reboot
    assert driver.start(HOST, spec).power_state == states.RUNNING


def test_a_guest_is_suspended_with_a_warning_if_its_image_cannot_be_synced(driver, server, tmp_path, caplog):
    driver._hosts[HOST] = replace(driver.hypervisor(HOST), save_path=tmp_path / "missing")
    assert driver.power(HOST, server, "suspended", 0).power_state == states.POWER_SUSPENDED
    assert f"The saved state of {server} may be wrong after a power failure" in caplog.text
