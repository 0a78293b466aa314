"""A guest starts while a request to change its devices waits for the response of Cinder or Neutron."""

from contextlib import nullcontext

import pytest

from kilonova.bus.guest_commands import guest_reboot
from kilonova.compute import crash_safe_call
from kilonova.compute.servers.network import interfaces
from kilonova.core.errors import Conflict
from kilonova.workflows.catalogue import WORKFLOWS
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import attach, attach_interface, booted, detach, port, request_action, volume

pytestmark = pytest.mark.slow(sample=2)


def list_devices(cloud, server):
    spec = cloud.driver.spec(get_live_servers(cloud)[server][1].host, server)
    return {disk.volume_id for disk in spec.disks} | {vif.id for vif in spec.vifs}


def prepare(cloud, server, change):
    """Return a device, the request that changes it, and the owner and name of the call for which the request waits."""
    if change == "attach-interface":
        return port(cloud), attach_interface, interfaces, "_bind"
    disk = volume(cloud)
    cloud.own_volumes = frozenset((disk,))
    if change == "attach-volume":
        return disk, attach, cloud.api.volumes, "create_attachment"
    attach(cloud, server, disk)
    cloud.run()
    return disk, detach, cloud.api.volumes, "begin_detaching"


@pytest.mark.parametrize("change", ["detach-volume", "attach-volume", "attach-interface"])
@pytest.mark.parametrize(("refused", "is_late"), [(True, False), (False, False), (False, True)])
def test_a_guest_that_was_rebooted_during_the_call_has_the_devices_of_its_server(
    cloud, monkeypatch, change, refused, is_late
):
    """is_late: the command of the reboot reaches the agent only after the response."""
    (server,), cast, held = booted(cloud), cloud.process.bus.cast, []
    device, request, owner, name = prepare(cloud, server, change)
    call, had_device = getattr(owner, name), change == "detach-volume"

    def hold_reboot(row, message, **where):
        return held.append((row, message, where)) if row is guest_reboot else cast(row, message, **where)

    def respond_after_reboot(*arguments, **options):
        request_action(cloud, server, "reboot-hard")
        cloud.work()
        while not held and get_live_servers(cloud)[server][1].task_state:  # it waits 10 seconds for the request
            assert cloud.process.timers.jump()
            cloud.work()
        assert (device in list_devices(cloud, server), bool(held)) == (had_device, is_late)
        if refused:
            raise Conflict
        return call(*arguments, **options)

    monkeypatch.setattr(owner, name, respond_after_reboot)
    monkeypatch.setattr(cloud.process.bus, "cast", hold_reboot if is_late else cast)
    with pytest.raises(Conflict) if refused else nullcontext():
        request(cloud, server, device)
    cloud.work()
    monkeypatch.setattr(cloud.process.bus, "cast", cast)
    for row, message, where in held:
        cast(row, message, **where)
    cloud.run()
    record = assert_stable(cloud, kept_volumes=cloud.own_volumes)[server]
    recorded = {entry["id"] for entry in (*record.attachments, *record.network_info)}
    assert (device in recorded, device in list_devices(cloud, server)) == (had_device == refused,) * 2
    assert record.vm_state == "active"


def test_the_workflows_that_start_a_guest_exist():
    assert {workflow.name for workflow in WORKFLOWS} >= crash_safe_call.GUEST_STARTS
