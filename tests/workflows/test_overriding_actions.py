"""The last accepted server action wins: an overridden action never takes effect later, despite kills or delays."""

from __future__ import annotations

from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.bus.guest_commands import guest_device, guest_power, guest_reboot
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.lookup import find
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.server import BlockDevice, Server
from kilonova.db import cell_schema
from kilonova.db.queries import block_devices
from kilonova.virt.driver import GuestUnharmed
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import (
    attach,
    booted,
    delete_last_server,
    detach,
    remove,
    request_action,
    run_with_kills,
    volume,
)

pytestmark = pytest.mark.slow(sample=3)


def vm_state(cloud: Cloud, uuid: str) -> str:
    return assert_stable(cloud)[uuid].vm_state


def test_a_hard_reboot_after_a_restart_wins_over_the_pause_that_was_under_way(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    request_action(cloud, uuid, "pause")
    cloud.kill(whole=True)
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    assert vm_state(cloud, uuid) == "active"
    assert results(cloud, uuid) == {"create": "Success", "pause": "Error", "reboot": "Success"}


@pytest.mark.parametrize("first", ["pause", "suspend", "reboot-soft", "reboot-hard"])
def test_a_hard_reboot_wins_over_a_command_that_the_agent_gets_after_it(cloud: Cloud, first: str) -> None:
    (uuid,) = booted(cloud)
    late = LateCommands(cloud)
    request_action(cloud, uuid, first)
    cloud.work()
    assert len(late.held) == 1
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    late.deliver()
    cloud.run()
    assert vm_state(cloud, uuid) == "active"
    assert boots(cloud, uuid) == 2, "the command of the first order was carried out as well"


@pytest.mark.full
def test_a_hard_reboot_over_a_pause_killed_anywhere_ends_active(cloud: Cloud) -> None:
    made: list[str] = []
    accepted: list[str] = []

    def before(cloud: Cloud) -> None:
        made[:] = booted(cloud)
        request_action(cloud, made[0], "pause")

    def begin(cloud: Cloud) -> None:
        request_action(cloud, made[0], "reboot-hard")
        accepted.append(made[0])

    def expect(alive: dict[str, Server]) -> None:
        (server,) = alive.values()
        assert server.vm_state == "active" or made[0] not in accepted

    assert run_with_kills(cloud, begin, before=before, expect=expect, whole=(True,)) > 5


def test_a_reset_ends_the_action_whose_task_it_clears(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    request_action(cloud, uuid, "os-stop")
    admin = Context(user_id="a" * 32, project_id="e" * 32, roles=["admin"], is_admin=True, overwrite=False)
    lock_and_reset.reset(cloud.api, admin, find(cloud.api, admin, uuid), "active")
    cloud.run()
    assert vm_state(cloud, uuid) == "active"


def test_an_action_after_a_reset_wins_over_the_one_before_it(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    late = LateCommands(cloud)
    request_action(cloud, uuid, "os-stop")
    cloud.work()
    admin = Context(user_id="a" * 32, project_id="e" * 32, roles=["admin"], is_admin=True, overwrite=False)
    lock_and_reset.reset(cloud.api, admin, find(cloud.api, admin, uuid), "active")
    request_action(cloud, uuid, "pause")
    cloud.run()
    late.deliver()
    cloud.run()
    assert vm_state(cloud, uuid) == "paused"


def test_a_delete_wins_over_every_action(cloud: Cloud) -> None:
    (uuid,) = booted(cloud)
    request_action(cloud, uuid, "reboot-hard")
    delete_last_server(cloud, uuid)


def test_work_that_was_interrupted_for_a_night_is_finished_in_the_morning(cloud: Cloud) -> None:
    doomed, halting = booted(cloud, 2)
    cloud.stop_agent()
    remove(cloud, doomed)
    request_action(cloud, halting, "os-stop")
    cloud.work()  # both wait for their host
    cloud.clock.seconds += 8 * 3600
    cloud.kill(whole=True)
    cloud.start_agent()
    cloud.run()
    assert {uuid: server.vm_state for uuid, server in assert_stable(cloud).items()} == {halting: "stopped"}


class LateCommands:
    """Holds back the first command of one of `rows` to the agent until `deliver` is called."""

    def __init__(self, cloud: Cloud, rows: tuple[Any, ...] = (guest_power, guest_reboot)) -> None:
        self.held: list[Any] = []
        self._rows = rows
        self._bus = cloud.process.bus
        self.cast = self._bus.cast
        self._bus.cast = self._hold

    def _hold(self, row: Any, message: Any, **where: Any) -> None:
        if row in self._rows and (not self.held or message.ticket.id == self.held[0][1].ticket.id):
            self.held.append((row, message, where))
            return
        self.cast(row, message, **where)

    def deliver(self) -> None:
        for row, message, where in self.held:
            self.cast(row, message, **where)


def boots(cloud: Cloud, uuid: str) -> int:
    """How often the guest was started."""
    host = str(get_live_servers(cloud)[uuid][1].host)
    found = cloud.driver._store.get(host, uuid)
    assert found is not None
    return found.boots


def results(cloud: Cloud, uuid: str) -> dict[str, str]:
    """How each instance action ended."""
    a, e = cell_schema.instance_actions.c, cell_schema.instance_actions_events.c
    with cloud.files["cell1"].read() as c:
        rows = c.execute(sa.select(a.action, e.result).where(e.action_id == a.id, a.instance_uuid == uuid))
        return {row.action: row.result for row in rows}


def test_a_hard_reboot_leaves_out_a_volume_whose_attachment_has_not_been_created(cloud):
    (uuid,) = booted(cloud)
    device = BlockDevice(uuid=ids.new_uuid(), source_type="volume", destination_type="volume", volume_id=ids.new_uuid())
    with cloud.files["cell1"].write() as connection:  # as the request leaves it before it calls the volume service
        block_devices.insert(connection, uuid, [device])
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    assert results(cloud, uuid)["reboot"] == "Success"
    assert device.volume_id not in volumes_of_guest(cloud, uuid)


def volumes_of_guest(cloud, uuid):
    return [disk.volume_id for disk in cloud.driver.spec(get_live_servers(cloud)[uuid][1].host, uuid).disks]


@pytest.mark.parametrize("fails", [False, True])
def test_a_hard_reboot_leaves_out_a_volume_that_is_being_detached_until_that_fails(cloud, monkeypatch, fails):
    def refuse(*_arguments):
        raise GuestUnharmed(reason="the guest has not released the device")

    (uuid,), volume_id = booted(cloud), volume(cloud)
    attach(cloud, uuid, volume_id)
    cloud.run()
    late = LateCommands(cloud, (guest_device,))
    detach(cloud, uuid, volume_id)
    cloud.work()
    request_action(cloud, uuid, "reboot-hard")
    cloud.run(until=lambda: results(cloud, uuid).get("reboot") == "Success")
    assert late.held
    assert volume_id not in volumes_of_guest(cloud, uuid)
    if fails:
        monkeypatch.setattr(cloud.driver, "detach", refuse)
    late.deliver()
    cloud.process.bus.cast = late.cast
    cloud.run()
    attached = [
        attachment["id"] for attachment in assert_stable(cloud, kept_volumes=frozenset([volume_id]))[uuid].attachments
    ]
    assert (volume_id in attached, volume_id in volumes_of_guest(cloud, uuid)) == (fails, fails)
