"""Tests with QEMU guests, libvirt or namespaces. `make guests` runs them through the script `run`."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import closing

import pytest

from kilonova.cmd.support import qemu_prerequisites
from tests.guests.cloud import GuestCloud, running
from tests.guests.harnesses import Hosts
from tests.guests.namespaces import libvirtd, rootless

__all__ = ["libvirtd", "rootless"]

pytest.register_assert_rewrite("tests.guests.remedies", "tests.guests.takeovers")


@pytest.fixture(scope="session", autouse=True)
def machine_can_run_guests() -> None:
    if problems := qemu_prerequisites.list_problems():
        pytest.skip("\n".join(problems))


@pytest.fixture(scope="session")
def shared_cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuestCloud]:
    if not shutil.which("apt-get"):
        pytest.skip("The image tiny needs the packages of Debian or Ubuntu.")
    with running(tmp_path_factory.mktemp("cloud") / "state", "--hosts=2") as made:
        yield made


@pytest.fixture(scope="module")
def cloud(shared_cloud: GuestCloud) -> Iterator[GuestCloud]:
    """The cloud shared by all scenarios, with two hosts. The guests of a module are deleted at its end."""
    yield shared_cloud
    while shared_cloud.guests:
        shared_cloud.guests.pop().delete()


@pytest.fixture(scope="module")
def hosts(request, rootless, libvirtd):
    """Hosts for tests of the driver without a cloud: those in the module's `HOSTS`, or only `one`."""
    return Hosts(rootless, libvirtd, *getattr(request.module, "HOSTS", ["one"]))


@pytest.fixture
def driver(hosts):
    with closing(hosts.driver()) as made:
        yield made
        hosts.clear(made)


@pytest.fixture(scope="session")
def outside() -> str:
    """The address of the test host: see outside.py."""
    return os.environ.get("KILONOVA_TEST_OUTSIDE") or pytest.skip("The test host exists only under tests/guests/run.")
