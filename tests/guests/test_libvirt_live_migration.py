"""Live migrations of the libvirt driver, mostly under faults. The guest always runs on exactly one host afterwards."""

from __future__ import annotations

import os
import signal
import weakref
from collections.abc import Callable, Iterator

import pytest
from msgspec.structs import replace

from kilonova.bus.guest import Disk
from kilonova.core import states
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.rootless.client import RootlessNamespace
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.live_migration import CannotMigrate, MigrationAborted
from tests.guests import boot_sector
from tests.guests.cloud import wait_long
from tests.guests.harnesses import Hosts
from tests.guests.host_pairs import SLOW_LINK, LiveMigrationRun, long, paired

HOSTS = "one", "two"


@pytest.fixture(params=["copied", long("shared")])
def endless(hosts: Hosts, request: pytest.FixtureRequest) -> Iterator[LiveMigrationRun]:
    """The migration of a guest that is too busy."""
    with paired(hosts.driver(), shared=request.param == "shared", **SLOW_LINK) as pair:
        spec = pair.boot(hosts.guest(image=hosts.images.add(boot_sector.BUSY), vifs=(hosts.port(),)))
        yield LiveMigrationRun(pair, spec).prepare().under_way()


def pinned(cpu: int) -> str:
    cell = GuestCell(0, cpuset=0, pcpuset=1, memory_mb=32, host_cell=0, pinning=((0, cpu),))
    return dump_guest(GuestTopology((cell,), "dedicated"))


def memory_is_whole(move: LiveMigrationRun) -> bool:
    """Whether the pages in which the busy guest counts are all of the same moment."""
    domain = move.pair.domain(move.to, move.spec)
    domain.suspend()
    memory = domain.memoryPeek(0x10000, 0x80000, libvirt.VIR_MEMORY_PHYSICAL)
    counts = [int.from_bytes(memory[page : page + 2], "little") for page in range(0, len(memory), 4096)]
    return min(counts) >= max(counts) - 1


def kill(rootless: RootlessNamespace, victim: str, host: str) -> None:
    if victim == "libvirtd":
        before = rootless.list_daemons()[f"libvirtd-{host}"]
        os.kill(before, signal.SIGKILL)
        wait_long(lambda: rootless.list_daemons().get(f"libvirtd-{host}", before) != before)
    else:
        (pid,) = rootless.runtime_dir.glob(f"r{1 if host == 'one' else 2}/libvirt/qemu/run/kn-*.pid")
        os.kill(int(pid.read_text()), signal.SIGTERM if victim == "qemu, gently" else signal.SIGKILL)


@pytest.mark.parametrize("shared", [False, long(True)])
def test_a_guest_arrives_with_its_disks_and_gets_the_devices_of_its_new_host(hosts: Hosts, shared: bool) -> None:
    volume, swap, cpus = hosts.volume(), Disk("blank", "/dev/vdc", size=1, format="swap"), os.sched_getaffinity(0)
    image = hosts.images.add(boot_sector.DISK, hw_qemu_guest_agent="yes")
    spec = hosts.guest(
        image=image, disks=(swap,), vifs=(hosts.port(),), config_drive=True, numa_topology=pinned(min(cpus))
    )
    elsewhere = hosts.volume(volume.volume_id)
    with paired(hosts.driver(), shared=shared) as pair:
        pair.write("one", pair.boot(spec), 1)
        pair.write("one", spec, 2, "disk.swap")
        pair.driver.start("one", spec)
        pair.driver.attach("one", spec.uuid, volume)
        config_drive = pair.file("one", spec, "disk.config").read_bytes()
        move = LiveMigrationRun(pair, replace(spec, disks=(swap, elsewhere), numa_topology=pinned(max(cpus)))).prepare()
        assert move.plan.disks == (() if shared else (1 << 30, 1 << 20))
        assert move.finish() == states.RUNNING
        assert (pair.read("two", spec), pair.read("two", spec, "disk.swap")) == (1, 2)
        assert pair.file("two", spec).stat().st_size < 1 << 20, "the overlay has stayed thin"
        assert pair.file("two", spec, "disk.config").read_bytes() == config_drive
        assert boot_sector.READY in pair.driver.console_output("two", spec.uuid)
        host, domain = pair.driver.hypervisor("two"), pair.domain("two", spec)
        assert elsewhere.connection is not None
        assert host.get_console_socket(spec.uuid, "vnc").exists()
        for xml in (domains.read_xml(domain), domains.read_xml(domain, inactive=True)):
            assert xml.findall(f"cputune/vcpupin[@cpuset='{max(cpus)}']")
            assert xml.findall(f"devices/interface/target[@dev='{host.get_tap_name(spec.vifs[0].id)}']")
            assert xml.findall(f"devices/disk/source[@file='{elsewhere.connection['data']['device_path']}']")
        assert [held.numa_topology for held in pair.driver.held(["two"])["two"]] == [pinned(max(cpus))]
        pair.driver.detach("two", spec.uuid, elsewhere, 60)


def test_long_calls_have_a_connection_of_their_own_and_release_it(hosts, monkeypatch):
    long_calls = ("createWithFlags", "managedSave", "migrateToURI3")
    connections = {}

    def record(name):
        original = getattr(libvirt.virDomain, name)

        def call(domain, *arguments):
            connections[name] = weakref.ref(domain.connect())
            return original(domain, *arguments)

        monkeypatch.setattr(libvirt.virDomain, name, call)

    for name in long_calls:
        record(name)
    with paired(hosts.driver()) as pair:
        spec = pair.boot(hosts.guest())
        for target in ("suspended", "running"):
            pair.driver.power("one", spec.uuid, target, 0)
        assert LiveMigrationRun(pair, spec).prepare().finish() == states.RUNNING
        assert set(connections) == set(long_calls)
        wait_long(lambda: not any(connection() for connection in connections.values()))  # the shared one stays open


def test_a_guest_stays_if_the_destination_cannot_take_it(hosts: Hosts) -> None:
    newer_cpu = "<cpu mode='custom'><model>qemu64</model><feature policy='require' name='avx512f'/></cpu>"
    with paired(hosts.driver()) as pair:
        spec = pair.boot(hosts.guest(vifs=(hosts.port(),)))
        refusals: dict[str, Callable[[LiveMigrationRun], object]] = {
            "CPU": lambda move: move.prepare(cpu=newer_cpu),
            "machine": lambda move: move.prepare(machine="pc-i440fx-99.0"),
            "virt_type": lambda move: move.prepare(virt_type="kvm"),
            "need block migration": lambda move: move.prepare(block=False),
        }
        for reason, prepare in refusals.items():
            with pytest.raises(CannotMigrate, match=reason):
                prepare(move := LiveMigrationRun(pair, spec))
            move.roll_back()
        move = LiveMigrationRun(pair, spec).prepare()
        pair.file("two", spec).write_text("QEMU cannot open this")
        with pytest.raises(GuestFailed):
            move.finish()
        move.roll_back()


@pytest.mark.full
@pytest.mark.parametrize(
    ("victim", "host"), [("qemu, gently", "two"), ("libvirtd", "one"), ("qemu", "two"), ("libvirtd", "two")]
)
def test_a_guest_runs_on_after_a_break_in_the_middle(
    endless: LiveMigrationRun, rootless: RootlessNamespace, victim: str, host: str
) -> None:
    kill(rootless, victim, host)
    with pytest.raises(GuestFailed):
        endless.finish()
    endless.roll_back()


@pytest.mark.full
def test_a_guest_that_dies_in_the_middle_keeps_its_disk_on_the_source(
    endless: LiveMigrationRun, rootless: RootlessNamespace
) -> None:
    kill(rootless, "qemu", "one")
    with pytest.raises(GuestFailed):
        endless.finish()
    assert endless.pair.driver.withdraw("two", endless.spec.uuid, endless.id, ())
    assert endless.pair.driver.power("one", endless.spec.uuid, "running", 0).power_state == states.RUNNING


@pytest.mark.full
def test_a_new_agent_aborts_a_migration_that_it_has_paused(endless: LiveMigrationRun) -> None:
    endless.pair.restart_agent()
    assert endless.pair.driver.outgoing("one") == {endless.id: "pre-copy"}
    assert not endless.pair.driver.withdraw("one", endless.spec.uuid, endless.id, ())
    endless.steer("pause")
    endless.steer("abort")
    with pytest.raises(MigrationAborted):
        endless.finish()
    endless.roll_back()


@pytest.mark.full
def test_a_guest_that_is_too_busy_arrives_when_forced_though_nobody_sees_it(
    endless: LiveMigrationRun, rootless: RootlessNamespace
) -> None:
    domain = endless.pair.domain("one", endless.spec)
    wait_long(lambda: endless.look() and domain.jobStats()["memory_iteration"] > 3)
    assert (endless.look().phase, domain.migrateGetMaxDowntime()) == ("pre-copy", 10)
    endless.steer("pause")
    wait_long(lambda: not domain.isActive())
    endless.pair.restart_agent()
    kill(rootless, "libvirtd", "one")
    assert endless.finish() == states.RUNNING
    assert memory_is_whole(endless)


@pytest.mark.full
def test_a_guest_with_numa_cells_loses_no_writes_to_its_memory(hosts: Hosts) -> None:
    spec = hosts.guest(image=hosts.images.add(boot_sector.BUSY), numa_topology=pinned(min(os.sched_getaffinity(0))))
    with paired(hosts.driver(), live_migration_bandwidth=2, live_migration_downtime=10_000) as pair:
        move = LiveMigrationRun(pair, pair.boot(spec))
        told: list[object] = []
        pair.driver.watch(lambda *change: told.append(change))
        assert (move.prepare().finish(), told) == (states.RUNNING, [])
        assert memory_is_whole(move)


@pytest.mark.full
def test_auto_converge_slows_a_busy_guest_down(hosts: Hosts) -> None:
    with paired(hosts.driver(), live_migration_permit_auto_converge=True, **SLOW_LINK) as pair:
        move = LiveMigrationRun(pair, pair.boot(hosts.guest(image=hosts.images.add(boot_sector.BUSY)))).prepare()
        wait_long(lambda: move.look() and pair.domain("one", move.spec).jobStats().get("auto_converge_throttle"))
        move.steer("pause")
        assert move.finish() == states.RUNNING


def test_guests_with_and_without_an_io_thread_migrate_over_parallel_connections(hosts: Hosts) -> None:
    low, high = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
    with paired(hosts.driver(), live_migration_parallel_connections=3) as pair:
        for has_thread in (False, True):  # the destination would give one to both
            spec = pair.boot(hosts.guest(strict=has_thread, numa_topology=pinned(low)))
            move = LiveMigrationRun(pair, replace(spec, strict=True, numa_topology=pinned(high))).prepare()
            assert "iothreadpin" not in move.plan.data["domain"]
            assert move.finish() == states.RUNNING
            for target in ("suspended", "running"):
                pair.driver.power("two", spec.uuid, target, 0)
            threads = pair.domain("two", spec).ioThreadInfo()
            assert [[cpu for cpu, on in enumerate(cpus) if on] for _, cpus in threads] == [[high]] * has_thread
            pair.driver.remove("two", spec.uuid, ())
