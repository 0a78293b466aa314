"""Guests move in both directions between a libvirt host of this release and one of each supported earlier release."""

import os

import pytest
from msgspec.structs import replace

from kilonova.core import states
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from tests.guests import boot_sector
from tests.guests.host_pairs import LiveMigrationRun, paired
from tests.guests.released_driver import released_host
from tools.released import environment_of, export, supported_release_names

HOSTS = "one", "two"
pytestmark = [pytest.mark.full, pytest.mark.parametrize("old", HOSTS, ids=["from-old", "from-new"])]
LIMITS = {"quota:disk_read_iops_sec": "500"}
CELL = GuestCell(0, cpuset=0, pcpuset=1, memory_mb=32, host_cell=0, pinning=((0, min(os.sched_getaffinity(0))),))


@pytest.fixture(scope="module", params=supported_release_names())
def environment(request, tmp_path_factory):
    return environment_of(export(request.param, tmp_path_factory.mktemp(request.param)))


@pytest.fixture
def shared():
    return False


@pytest.fixture
def pair(hosts, rootless, environment, old, shared):
    with (
        paired(hosts.driver(), shared=shared) as made,
        released_host(made, old, rootless, environment, boot_sector.DISK),
    ):
        yield made


@pytest.fixture
def spec(hosts, pair):
    """A running guest on `one`, with the byte 1 on its disk. This release gives it a pinned I/O thread."""
    pinned = dump_guest(GuestTopology((CELL,), "dedicated"))
    made = hosts.guest(
        vifs=(hosts.port(),), disks=(hosts.volume(),), numa_topology=pinned, flavor={"extra_specs": LIMITS}, strict=True
    )
    pair.write("one", pair.boot(made), 1)
    pair.driver.start("one", made)
    return made


@pytest.mark.parametrize("shared", [False, True], ids=["copied", "shared"])
def test_a_guest_migrates_live_and_back(pair, spec, old):
    assert ("<iothreads>" in pair.domain("one", spec).XMLDesc()) == (old == "two")
    for back, host in ((False, "two"), (True, "one"), (False, "two")):
        assert LiveMigrationRun(pair, spec, back=back).prepare().finish() == states.RUNNING
        assert pair.read(host, spec) == 1
    for state in ("suspended", "running", "shutdown", "running"):  # the host can start the domain that it was given
        reached = pair.driver.power("two", spec.uuid, state, 0)
    assert reached.power_state == states.RUNNING


@pytest.mark.parametrize("shared", [False, True], ids=["copied", "shared"])
def test_a_resize_is_reverted_and_confirmed(pair, spec):
    driver, larger = pair.driver, replace(spec, root_gb=2)
    migration = pair.resize("one", "two", larger)
    pair.write("two", spec, 2)
    driver.activate("one", spec.uuid, migration, "original")
    driver.discard("two", spec.uuid, migration, "copy", spec.disks)
    assert (driver.start("one", spec).power_state, pair.read("one", spec)) == (states.RUNNING, 1)
    driver.discard("one", spec.uuid, pair.resize("one", "two", larger), "original", spec.disks)
    assert (driver.start("two", larger).power_state, pair.read("two", spec)) == (states.RUNNING, 1)
    assert pair.remains("one") == []


@pytest.mark.parametrize("shared", [True])
def test_an_evacuated_guest_keeps_its_shared_disk(pair, spec):
    pair.driver.power("one", spec.uuid, "shutdown", 0)
    assert pair.driver.start("two", spec).power_state == states.RUNNING
    pair.driver.remove("one", spec.uuid, spec.disks)
    assert (pair.read("two", spec), pair.remains("one")) == (1, [])
