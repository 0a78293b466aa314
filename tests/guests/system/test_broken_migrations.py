"""The network between two hosts fails, or a QEMU dies, before and after the switch to post-copy."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from kilonova.core import states
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.migration import live_monitor
from kilonova.virt.libvirt.migration.live_migration_data import is_post_copy_interrupted
from tests.guests import boot_sector
from tests.guests.cloud import wait_long
from tests.guests.host_pairs import SLOW_LINK, LiveMigrationRun, paired
from tests.guests.system.harnesses import SystemHosts, system_hosts

pytestmark = [pytest.mark.root, pytest.mark.full]

THIN_CABLE = """tc qdisc add dev management root tbf rate 800kbit burst 32k latency 500ms
sysctl net.ipv4.tcp_wmem='4096 16384 32768'"""
"""Post-copy ignores live_migration_bandwidth. Large buffers would take the whole memory at once."""
RESET = """table inet cut { chain input {
    type filter hook input priority 0
    %s reject with tcp reset
}
}"""


@pytest.fixture(scope="module")
def hosts(qemu_cache: Path) -> Iterator[SystemHosts]:
    with system_hosts(qemu_cache, shared=False, qemu_user="root") as made:
        made.machines[0].run(["sh", "-ec", THIN_CABLE])
        yield made


@pytest.fixture
def move(hosts: SystemHosts) -> Iterator[LiveMigrationRun]:
    with paired(hosts.driver(), live_migration_permit_post_copy=True, **SLOW_LINK) as pair:
        spec = pair.boot(hosts.guest(image=hosts.images.add(boot_sector.BUSY), memory_mb=384))  # 2 MB to send
        yield LiveMigrationRun(pair, spec).prepare().under_way()


@contextmanager
def network_cut(hosts: SystemHosts, *, only_for_source: bool = False) -> Iterator[None]:
    """Reset the migration's connection on both hosts, or so that the destination does not notice."""
    machine = hosts.machines[only_for_source]
    packets = "tcp dport 49152-49215" if only_for_source else "tcp sport 49152-49215 tcp flags & rst == 0"
    machine.run(["nft", RESET % packets])
    try:
        yield
    finally:
        machine.run(["nft", "delete table inet cut"])


def switch_to_post_copy(move: LiveMigrationRun) -> None:
    move.steer("post-copy")
    wait_long(lambda: move.look().phase == "post-copy")
    wait_long(lambda: move.pair.driver.guest("two", move.spec.uuid).power_state == states.RUNNING)


def kill_qemu(hosts: SystemHosts, move: LiveMigrationRun, machine: int) -> None:
    hosts.machines[machine].run(["sh", "-c", f"kill -9 $(cat /run/libvirt/qemu/kn-{move.spec.uuid}.pid)"])


def assert_lost(move: LiveMigrationRun) -> None:
    assert move.finish() in (states.SHUTDOWN, states.CRASHED)
    assert move.pair.driver.start("two", move.spec).power_state == states.RUNNING


def test_the_guest_stays_if_the_network_fails_before_post_copy(hosts: SystemHosts, move: LiveMigrationRun) -> None:
    with network_cut(hosts), pytest.raises(GuestFailed):
        move.finish()
    move.roll_back()


def test_post_copy_goes_on_when_the_network_is_back(hosts: SystemHosts, move: LiveMigrationRun) -> None:
    switch_to_post_copy(move)
    with network_cut(hosts):
        wait_long(lambda: is_post_copy_interrupted(move.pair.domain("one", move.spec)))
        move.steer("abort")
        assert move.look().phase == "post-copy"
    assert move.finish() == states.RUNNING


@pytest.mark.parametrize("victim", [0, 1], ids=["source", "destination"])
def test_a_guest_that_is_lost_in_post_copy_starts_again_on_the_destination(
    hosts: SystemHosts, move: LiveMigrationRun, victim: int
) -> None:
    switch_to_post_copy(move)
    kill_qemu(hosts, move, victim)
    assert_lost(move)


def test_the_death_of_the_source_ends_a_post_copy_although_the_destination_does_not_notice(hosts, move):
    switch_to_post_copy(move)
    with network_cut(hosts, only_for_source=True):
        kill_qemu(hosts, move, 0)
        assert_lost(move)


def test_a_guest_is_not_given_up_while_its_destination_has_not_noticed_the_failure(hosts, move, monkeypatch):
    monkeypatch.setattr(live_monitor, "_RECOVERY_TIMEOUT", -1)
    switch_to_post_copy(move)
    with network_cut(hosts, only_for_source=True):
        wait_long(lambda: is_post_copy_interrupted(move.pair.domain("one", move.spec)))
        try:
            assert move.look().phase == "post-copy"
        finally:
            kill_qemu(hosts, move, 1)
    assert_lost(move)
