"""Driver conformance rules for resize and cold migration, on one host and between two hosts."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.core import ids, states
from kilonova.virt.conformance.harness import DriverHarness
from kilonova.virt.driver import ColdMigration, Inventory, need


def a_guest_goes_back_to_its_original(harness: DriverHarness) -> None:
    """Check that reverting a resize leaves only the original guest, also if each call is repeated."""
    migrator = need(harness.driver, ColdMigration)
    for spec, destination, migration in _resize_guests(harness):
        harness.lifecycle.power(destination, spec.uuid, "shutdown", 0)
        for _ in range(2):
            migrator.activate(harness.host, spec.uuid, migration, "original")
            harness.lifecycle.start(harness.host, spec)
            migrator.discard(destination, spec.uuid, migration, "copy", spec.disks)
        assert _list_guests(harness, spec) == [(harness.host, spec.name, states.RUNNING)], "the original is not alone"
        harness.clean(spec)


def a_copy_outlives_its_original(harness: DriverHarness) -> None:
    """Check that confirming a resize deletes the original guest and leaves only the resized guest.

    Also check that the driver's cleanup call (`discard`) deletes nothing if it names a different migration.
    """
    migrator = need(harness.driver, ColdMigration)
    for spec, destination, migration in _resize_guests(harness):
        for _ in range(2):
            migrator.discard(harness.host, spec.uuid, migration, "original", ())
        migrator.discard(destination, spec.uuid, ids.new_uuid(), "copy", spec.disks)
        assert _list_guests(harness, spec) == [(destination, "the copy", states.RUNNING)], "the copy is not alone"
        harness.lifecycle.remove(destination, spec.uuid, spec.disks)


def _resize_guests(harness: DriverHarness) -> Iterator[tuple[GuestSpec, str, str]]:
    """Resize a new guest on the same host, then to a second host if the driver has one.

    Yields (original spec, destination host, migration id) while the resized guest runs.
    """
    migrator = need(harness.driver, ColdMigration)
    others = [host for host in need(harness.driver, Inventory).hosts() if host != harness.host]
    for destination in (harness.host, *others[:1]):
        spec, migration = harness.started(), ids.new_uuid()
        copy = msgspec.structs.replace(spec, name="the copy", memory_mb=spec.memory_mb * 2)
        harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
        migrator.pack(harness.host, spec.uuid, migration)
        packed = msgspec.json.decode(msgspec.json.encode(migrator.pack(harness.host, spec.uuid, migration)))
        migrator.unpack(destination, copy, migration, packed)
        assert harness.lifecycle.guest(destination, spec.uuid).power_state == states.SHUTDOWN, "the copy runs unasked"
        harness.lifecycle.start(destination, copy)
        yield spec, destination, migration


def _list_guests(harness: DriverHarness, spec: GuestSpec) -> list[tuple[str, str, int]]:
    return [
        (host, guest.name, guest.power_state)
        for host in need(harness.driver, Inventory).hosts()
        for guest in harness.lifecycle.guests(host)
        if guest.server == spec.uuid
    ]
