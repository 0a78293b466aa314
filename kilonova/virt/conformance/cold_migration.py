"""Rules of the conformance suite about resizes, on one host and between two. `conformance` lists them."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.core import ids, states
from kilonova.virt.conformance.harness import Bench
from kilonova.virt.driver import Inventory, Moving, need


def a_guest_goes_back_to_its_original(bench: Bench) -> None:
    """As in a revert. Each call may come twice."""
    moving = need(bench.driver, Moving)
    for spec, destination, migration in _copies(bench):
        bench.lifecycle.power(destination, spec.uuid, "shutdown", 0)
        for _ in range(2):
            moving.activate(bench.host, spec.uuid, migration, "original")
            bench.lifecycle.start(bench.host, spec)
            moving.discard(destination, spec.uuid, migration, "copy", spec.disks)
        assert _guests(bench, spec) == [(bench.host, spec.name, states.RUNNING)], "the original is not alone"
        bench.clean(spec)


def a_copy_outlives_its_original(bench: Bench) -> None:
    """As in a confirmation. A late call for another migration deletes nothing."""
    moving = need(bench.driver, Moving)
    for spec, destination, migration in _copies(bench):
        for _ in range(2):
            moving.discard(bench.host, spec.uuid, migration, "original", ())
        moving.discard(destination, spec.uuid, ids.new_uuid(), "copy", spec.disks)
        assert _guests(bench, spec) == [(destination, "the copy", states.RUNNING)], "the copy is not alone"
        bench.lifecycle.remove(destination, spec.uuid, spec.disks)


def _copies(bench: Bench) -> Iterator[tuple[GuestSpec, str, str]]:
    """(original, destination, migration) of a copy that runs: on the same host, then on another if there is one."""
    moving = need(bench.driver, Moving)
    others = [host for host in need(bench.driver, Inventory).hosts() if host != bench.host]
    for destination in (bench.host, *others[:1]):
        spec, migration = bench.started(), ids.new_uuid()
        copy = msgspec.structs.replace(spec, name="the copy", memory_mb=spec.memory_mb * 2)
        bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
        moving.pack(bench.host, spec.uuid, migration)
        packed = msgspec.json.decode(msgspec.json.encode(moving.pack(bench.host, spec.uuid, migration)))
        moving.unpack(destination, copy, migration, packed)
        assert bench.lifecycle.guest(destination, spec.uuid).power_state == states.SHUTDOWN, "the copy runs unasked"
        bench.lifecycle.start(destination, copy)
        yield spec, destination, migration


def _guests(bench: Bench, spec: GuestSpec) -> list[tuple[str, str, int]]:
    return [
        (host, guest.name, guest.power_state)
        for host in need(bench.driver, Inventory).hosts()
        for guest in bench.lifecycle.guests(host)
        if guest.server == spec.uuid
    ]
