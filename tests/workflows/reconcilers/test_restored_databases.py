"""Databases restored to different points in time become consistent again.

This applies after a restore or a power failure, once an operator has applied the destructive repairs.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kilonova.compute.servers.network.port_binding import unbind
from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.core.server import Server
from tests.workflows.cloud import Cloud
from tests.workflows.database_backups import FILES, restore, save
from tests.workflows.invariants import assert_stable, get_live_servers, guests, volumes
from tests.workflows.move_requests import force_all_down
from tests.workflows.repairs import pending, reconcile_for_five_minutes, reconcile_manually
from tests.workflows.scenarios import attach, boot, booted, detach, from_volume, port, remove, request_action, volume

pytestmark = pytest.mark.slow(sample=2)


def repair_by_hand(cloud: Cloud) -> None:
    """Apply all pending repairs, and release in the other services what Kilonova cannot know to be its own."""
    for row in RECONCILERS:
        reconcile_manually(cloud, row.name, apply_all=True)
    for found in pending(cloud, "ports"):
        if not found.repairable:
            unbind(cloud.api, cloud.network.show_port(found.text.split()[1]))
    for found in pending(cloud, "volumes"):
        if not found.repairable:
            for attachment in cloud.volumes.list_attachments(None, all_tenants=True, volume_id=found.text.split()[1]):
                cloud.volumes.delete_attachment(None, attachment["id"])
    reconcile_for_five_minutes(cloud)
    assert [found for row in RECONCILERS for found in pending(cloud, row.name)] == []


@pytest.fixture
def history(cloud: Cloud) -> Callable[[], dict[str, str]]:
    """A function that backs up the cloud as `old`, makes many changes, and returns server IDs by name."""

    def make() -> dict[str, str]:
        disks = [volume(cloud) for _ in range(3)]
        cloud.own_volumes = frozenset(disks)
        names = dict(zip(("kept", "gone", "paused"), booted(cloud, 3, devices=from_volume()), strict=True))
        attach(cloud, names["kept"], disks[0])
        cloud.run()
        save(cloud, "old")
        remove(cloud, names["gone"])
        detach(cloud, names["kept"], disks[0])
        cloud.run()
        attach(cloud, names["kept"], disks[1])
        request_action(cloud, names["paused"], "pause")
        (names["new"],) = booted(cloud, networks=[{"port": port(cloud)}], devices=from_volume())
        attach(cloud, names["new"], disks[2])
        cloud.run()
        assert_stable(cloud, kept_volumes=cloud.own_volumes)
        return names

    return make


def consistent(cloud: Cloud) -> dict[str, Server]:
    """Assert that the cloud is consistent and return its servers. Unused volumes and lost guests are allowed."""
    cloud.own_volumes = frozenset(volumes(cloud))
    lost = frozenset(uuid for uuid, (_, server) in get_live_servers(cloud).items() if server.vm_state == "error")
    return assert_stable(cloud, kept_volumes=cloud.own_volumes, guestless=lost)


@pytest.mark.slow
@pytest.mark.parametrize(
    "names", [*(pytest.param((name,), marks=pytest.mark.full) for name in FILES), FILES[:4], FILES[3:]], ids="+".join
)
def test_a_database_of_an_older_moment(
    cloud: Cloud, history: Callable[[], dict[str, str]], names: tuple[str, ...]
) -> None:
    servers = history()
    restore(cloud, "old", names)
    guest_of_new = {one for one in guests(cloud) if one[0] == servers["new"]}
    reconcile_for_five_minutes(cloud)
    assert guest_of_new <= guests(cloud)
    repair_by_hand(cloud)
    alive = consistent(cloud)
    assert {servers["kept"], servers["paused"]} <= set(alive)
    assert {alive[servers[name]].vm_state for name in ("kept", "paused")} <= {"active", "paused"}
    repaired = cloud.rounds.leaks.copy()
    reconcile_for_five_minutes(cloud)
    assert cloud.rounds.leaks == repaired, "it is not at rest"
    for uuid in alive:
        remove(cloud, uuid)
    cloud.run()
    assert consistent(cloud) == {}


@pytest.mark.parametrize("vm_state", ["active", "error"])
def test_a_server_got_its_cell_after_the_api_database_was_copied(cloud: Cloud, vm_state: str) -> None:
    (server,) = boot(cloud)
    save(cloud, "old")
    if vm_state == "error":
        cloud.stop_agent()
        force_all_down(cloud)
    cloud.run()
    cloud.clock.seconds += 100
    restore(cloud, "old", ["api"])
    reconcile_for_five_minutes(cloud)
    assert {uuid: row.vm_state for uuid, row in consistent(cloud).items()} == {server: vm_state}
