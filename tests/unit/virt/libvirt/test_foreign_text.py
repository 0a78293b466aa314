"""Text from guests, images, Cinder and programs causes the driver's own errors, in linear time."""

import subprocess
import sys
import time
from unittest.mock import Mock

import pytest

from kilonova.bus.guest import Disk
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import guest_agent
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import run_locally
from kilonova.virt.libvirt.storage import volumes
from tests.unit.virt.libvirt.sample_domains import HOST, guest


@pytest.mark.parametrize("unit", ["a", "a+", "'/", "1.", "a:/"])
def test_a_long_error_of_a_guest_agent_is_shortened_in_linear_time(unit):
    began = time.thread_time()
    assert len(errors.format_reason(OSError(unit * 50_000))) <= 300
    assert time.thread_time() - began < 2  # quadratic: 10 s and more


def test_a_user_name_with_a_null_character_does_not_reach_libvirt(monkeypatch):
    domains = Mock(read_record=lambda _: Record(guest({"os_admin_user": "ro\0ot"})))
    monkeypatch.setattr(guest_agent, "domains", domains)
    with pytest.raises(GuestUnharmed, match="os_admin_user"):
        guest_agent.set_password(HOST, "uuid", "secret")


def test_mount_options_with_an_open_quote_are_named():
    disk = Disk(connection={"data": {"export": "127.0.0.1:/e", "name": "volume", "options": "-o 'vers=4"}})
    with pytest.raises(OSError, match=r"mount options.*no closing quotation"):
        volumes._mount_nfs(HOST, "uuid", disk)


@pytest.mark.integration
def test_the_errors_of_a_program_need_not_be_utf_8():
    with pytest.raises(subprocess.CalledProcessError) as failed:
        run_locally([sys.executable, "-Sc", r"import os; os.write(2, b'no caf\xe9'); os._exit(1)"])
    assert errors.format_reason(failed.value).startswith("no caf")
