"""Kilonova takes over running guests from Nova 29, operates them, and gives them back."""

import os

import pytest

from tests.openstack.project import new_project
from tests.takeover import guests, two_hosts
from tests.takeover.deployment import Kilonova
from tests.takeover.two_hosts import give_back, take_over

NEWEST_MICROVERSION = "2.96"


@pytest.fixture
def project(tmp_path, monkeypatch):
    if os.environ.get("KILONOVA_TEST_VARIANT") != "takeover-29":
        pytest.skip("This needs Nova 29 on two libvirt hosts: make takeover-29")
    monkeypatch.setattr("tests.openstack.access.format_version", lambda _: NEWEST_MICROVERSION)
    with new_project(tmp_path) as made:
        yield made


def test_guests_with_files_and_a_volume(project):
    running = guests.boot(project, ["disks", "volume"])

    take_over(kilonova := Kilonova("first"), running)
    for guest in running:
        guest.operate("migrate_live", "resize")
    two_hosts.finish(kilonova)
    running += guests.boot(project, ["plain"])

    give_back(kilonova, project, running, "second")
    for guest in running:
        guest.operate("migrate_live", "hard_reboot")
