"""User requests for the workflow tests, and runners that repeat a scenario with a kill at each crash point."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from typing import Any, Final

from kilonova.compute import assisted_snapshots, flavors, server_groups
from kilonova.compute.assisted_snapshots import AssistedSnapshot
from kilonova.compute.servers import external_events, snapshot
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.change_password import change as change_guest_password
from kilonova.compute.servers.create import CreateRequest, create
from kilonova.compute.servers.delete import delete
from kilonova.compute.servers.lookup import ServerNotFound, find
from kilonova.compute.servers.network import interfaces
from kilonova.compute.servers.rebuild import rebuild as start_rebuild
from kilonova.compute.servers.rescue import rescue as start_rescue
from kilonova.compute.servers.restore import restore as start_restore
from kilonova.compute.servers.storage import attachment_refresh, shares, volume_attachments, volume_backed_snapshot
from kilonova.core import ids
from kilonova.core.context import Context, from_message, preserved
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.embedded.network.host_bandwidth import HostBandwidth
from kilonova.workflows.engine.step import NOTHING, Done, Step
from tests.workflows.cloud import Cloud
from tests.workflows.fake_cyborg import ports_with_profiles
from tests.workflows.harness import Crash, Faults, When
from tests.workflows.invariants import assert_stable, volumes

Begin = Callable[[Cloud], object]
Expect = Callable[[dict[str, Server]], object]

NANO, XLARGE = "42", "5"
PROFILE: Final = {
    "name": "crypto",
    "uuid": "aaaaaaaa-0000-4000-8000-000000000009",
    "groups": [
        {"resources:FPGA": "2", "trait:CUSTOM_FAST": "required", "accel:bitstream_id": "b"},
        {"resources:PGPU": "1", "trait:CUSTOM_FAST": "forbidden"},
    ],
}
NIC_PROFILE: Final = {"name": "nic", "groups": [{"resources:FPGA": "1"}]}
"""The device profiles that `add_accelerators` creates: for the flavor `fpga`, and for ports."""


def boot(cloud: Cloud, count: int = 1, **values: Any) -> list[str]:
    """Request new servers and return their UUIDs. If no device is the root disk, the image is added, as clients do."""
    with preserved():
        cloud.context.update_store()
        image = values.pop("image_ref", None)
        if image is None:
            image = cloud.images.list_images(visibility="public")[0]["id"]
        if image and (devices := values.get("devices")) and all(one.get("boot_index") != 0 for one in devices):
            root = {"source_type": "image", "destination_type": "local", "uuid": image, "boot_index": 0}
            values["devices"] = [root, *devices]
        new = CreateRequest(
            **{
                "name": "s",
                "flavor_ref": NANO,
                "image_ref": image,
                "min_count": count,
                "max_count": count,
                **values,
            }
        )
        return [server.uuid for server in create(cloud.api, cloud.context, new).servers]


def remove(cloud: Cloud, uuid: str, context: Context | None = None) -> None:
    """Ask for a server's deletion, as its owner or somebody else; it may be gone already."""
    with preserved():
        ctx = context or cloud.context
        ctx.update_store()
        try:
            delete(cloud.api, ctx, find(cloud.api, ctx, uuid))
        except ServerNotFound:
            return


def soft_delete(cloud: Cloud, uuid: str) -> None:
    """Ask for a server's deletion where deleted servers are kept for an hour, in a request of its own."""
    settings = dataclasses.replace(cloud.api.settings, reclaim_instance_interval=3600)
    with preserved():
        ctx = _request(cloud)
        delete(dataclasses.replace(cloud.api, settings=settings), ctx, find(cloud.api, ctx, uuid))


def restore(cloud: Cloud, uuid: str) -> None:
    """Ask for a soft-deleted server to be restored, in a request of its own."""
    call_use_case(cloud, uuid, start_restore)


def request_action(cloud: Cloud, uuid: str, action: str) -> None:
    """Request a server action, given by its name in the action table, in a new request context."""
    call_use_case(cloud, uuid, start_action, action)


def report_event(cloud: Cloud, name: str, server: str, tag: str) -> None:
    """Another service reports an event of a server."""
    with preserved():
        external_events.deliver(cloud.api, _request(cloud), [(name, server, "completed", tag)])


def rescue(cloud: Cloud, uuid: str) -> None:
    """Ask for a rescue from the server's own image, in a request of its own."""
    call_use_case(cloud, uuid, start_rescue, None, None, volume_backed_allowed=False)


def rebuild(cloud: Cloud, uuid: str) -> None:
    """Ask for a new root disk from another image, in a request of its own."""
    asked = {"imageRef": cloud.images.list_images(visibility="public")[1]["id"], "name": "rebuilt"}
    call_use_case(cloud, uuid, start_rebuild, asked, reimage_allowed=True)


def change_password(cloud: Cloud, uuid: str) -> None:
    """Ask for another password of the guest's administrator, in a request of its own."""
    call_use_case(cloud, uuid, change_guest_password, "a new one")


def attach(cloud: Cloud, uuid: str, volume_id: str) -> None:
    """Ask for a volume to be attached, in a request of its own."""
    call_use_case(
        cloud,
        uuid,
        volume_attachments.attach,
        volume_id,
        device=None,
        tag=None,
        delete_on_termination=False,
        multiattach=True,
        shelved_allowed=True,
    )


def detach(cloud: Cloud, uuid: str, volume_id: str) -> None:
    """Ask for a volume to be detached, in a request of its own."""
    call_use_case(cloud, uuid, volume_attachments.detach, volume_id, shelved_allowed=True)


def refresh_volume(cloud: Cloud, uuid: str, volume_id: str) -> None:
    """Refresh a volume's attachment with the connector of the server's host."""
    connector = dict(cloud.driver.connector(str(servers.get_hosts(cloud.files["cell1"], [uuid])[uuid])))
    call_use_case(cloud, uuid, attachment_refresh.refresh, volume_id, connector)


def take_snapshot(cloud: Cloud, volume_id: str) -> None:
    """Have a snapshot of an attached volume taken, as the volume service does, in a request of its own."""
    with preserved():
        wanted = AssistedSnapshot(ids.new_uuid(), volume_id, take="volume.1")
        assisted_snapshots.start_snapshot(cloud.api, _request(cloud), wanted)


def attach_interface(cloud: Cloud, uuid: str, port_id: str | None = None) -> None:
    """Ask for an interface with a port, or with a new one on the only network, in a request of its own."""
    wanted = interfaces.InterfaceRequest(port=port_id)
    call_use_case(cloud, uuid, interfaces.attach, wanted, may_attach_external=False)


def detach_interface(cloud: Cloud, uuid: str) -> None:
    """Ask for the server's last interface to be detached, in a request of its own."""
    with preserved():
        ctx = _request(cloud)
        found = find(cloud.api, ctx, uuid)
        last = found.server.network_info[-1:]
        interfaces.detach(cloud.api, ctx, found, last[0]["id"] if last else ids.new_uuid())


def attach_share(cloud: Cloud, uuid: str, share: str) -> None:
    """Ask for a share to be attached, in a request of its own."""
    call_use_case(cloud, uuid, shares.attach, share, None)


def detach_share(cloud: Cloud, uuid: str, share: str) -> None:
    """Ask for a share to be detached, in a request of its own."""
    call_use_case(cloud, uuid, shares.detach, share)


def call_use_case(cloud: Cloud, uuid: str, use_case: Callable[..., object], *arguments: Any, **named: Any) -> None:
    """Call `use_case(api, ctx, found, …)` for a server, in a request of its own."""
    with preserved():
        ctx = _request(cloud)
        use_case(cloud.api, ctx, find(cloud.api, ctx, uuid), *arguments, **named)


def _request(cloud: Cloud) -> Context:
    made = from_message(cloud.context.to_message() | {"request_id": ids.new_request_id()})
    made.auth_token = cloud.context.auth_token
    return made


def booted(cloud: Cloud, count: int = 1, **values: Any) -> list[str]:
    """Create servers, run until they are ACTIVE, and return their UUIDs."""
    uuids = boot(cloud, count, **values)
    cloud.run()
    return uuids


def volume(cloud: Cloud, *, bootable: bool = False, size: int = 1) -> str:
    """A volume of the user's own, available."""
    fields = {"imageRef": cloud.images.list_images(visibility="public")[0]["id"]} if bootable else {}
    return str(cloud.volumes.create(cloud.context, size=size, **fields)["id"])


def server_group(cloud: Cloud, policy: str = "anti-affinity", **rules: int) -> str:
    """A server group of the user's."""
    with preserved():
        cloud.context.update_store()
        return server_groups.create(cloud.api, cloud.context, "g", policy, rules).uuid


def add_accelerators(cloud: Cloud) -> Cloud:
    """Every host gets two cards, a fast one with FPGAs and another with a GPU; flavor `fpga` asks for both."""
    placement = cloud.placement
    placement.ensure_trait("CUSTOM_FAST")
    for host in placement.list_providers():
        for kind, total, traits in (("FPGA", 4, ["CUSTOM_FAST"]), ("PGPU", 2, [])):
            card = ids.derived_uuid(host["uuid"], kind)
            generation = placement.ensure_provider(card, f"{host['name']}_{kind}", host["uuid"])
            generation = placement.set_inventory(card, {kind: {"total": total}}, generation)
            placement.set_traits(card, traits, generation)
    cloud.cyborg.profiles = [PROFILE, NIC_PROFILE]
    values = {"name": "fpga", "flavorid": "fpga", "memory_mb": 128, "vcpus": 1, "root_gb": 1}
    made = flavors.create(cloud.api, values)
    flavors.set_specs(cloud.api, made, {"accel:device_profile": "crypto"})
    return cloud


def boot_with_accelerator_ports(cloud: Cloud, count: int = 1, **values: Any) -> str:
    """Request a server with ports that have the device profile `nic`."""
    ports = [port(cloud, **{"binding:vnic_type": "accelerator-direct"}) for _ in range(count)]
    with ports_with_profiles(dict.fromkeys(ports, "nic")):
        return boot(cloud, networks=[{"port": made} for made in ports], **values)[0]


def port(cloud: Cloud, **fields: Any) -> str:
    """A port of the user's own, on the private network."""
    (private,) = (net for net in cloud.network.list_networks() if net["name"] == "private")
    owner = {"network_id": private["id"], "tenant_id": cloud.context.project_id}
    return str(cloud.network.create_port(owner | fields)["id"])


def guaranteed_port(cloud: Cloud) -> str:
    """Create a user's port with a minimum bandwidth that the server's host must reserve."""
    rest = cloud.network._rest
    policy = rest.call("POST", "/v2.0/qos/policies", json={"policy": {"shared": True}})["policy"]["id"]
    rule = {"minimum_bandwidth_rule": {"min_kbps": 1000}}
    rest.call("POST", f"/v2.0/qos/policies/{policy}/minimum_bandwidth_rules", json=rule)
    HostBandwidth(cloud.files["network"], cloud.placement, bandwidth=10_000, packet_rate=0).sync_providers()
    made = port(cloud)
    cloud.network.update_port(made, {"qos_policy_id": policy})
    return made


def from_volume(made: bool = True, *, flagged: bool = True, volume_id: str = "") -> list[dict[str, Any]]:
    """Return block device mappings with a new blank volume beside the image, or with an existing volume."""
    if made:
        return [
            {
                "source_type": "blank",
                "destination_type": "volume",
                "volume_size": 1,
                "boot_index": -1,
                "delete_on_termination": flagged,
            }
        ]
    return [
        {
            "source_type": "volume",
            "destination_type": "volume",
            "uuid": volume_id,
            "boot_index": -1,
            "delete_on_termination": flagged,
        }
    ]


def run_scenario(
    cloud: Cloud,
    begin: Begin,
    *,
    faults: Faults | None = None,
    whole: bool = True,
    expect: Expect | None = None,
    kept: frozenset[str] = frozenset(),
) -> dict[str, Server]:
    """Run one scenario to completion through the injected kill, then check the cloud's invariants."""
    cloud.faults = faults or Faults()
    cloud.faults.armed = True
    try:
        begin(cloud)
    except Crash:
        cloud.kill(whole=whole)
    except KilonovaError:
        if not cloud.faults.fired:
            raise
    cloud.run(whole=whole)
    cloud.faults.armed = False
    alive = assert_stable(cloud, kept_volumes=kept | own_volumes(cloud))
    if expect is not None:
        expect(alive)
    return alive


def delete_last_server(cloud: Cloud, uuid: str) -> None:
    """Delete a server, and assert that nothing remains in the cloud."""
    remove(cloud, uuid)
    cloud.run()
    assert assert_stable(cloud) == {}


def delete_all_servers(cloud: Cloud) -> None:
    """Delete every server and assert that nothing remains."""
    cloud.faults = Faults()
    for uuid in assert_stable(cloud, kept_volumes=own_volumes(cloud)):
        remove(cloud, uuid)
    cloud.run()
    assert assert_stable(cloud, kept_volumes=own_volumes(cloud)) == {}


def own_volumes(cloud: Cloud) -> frozenset[str]:
    """The user's own volumes that are still there."""
    return cloud.own_volumes & volumes(cloud).keys()


def run_with_kills(
    cloud: Cloud,
    begin: Begin,
    *,
    before: Begin | None = None,
    expect: Expect | None = None,
    whole: Sequence[bool] = (True, False),
    stride: int = 1,
) -> int:
    """Run a scenario once without a kill, then with a kill at each crash point. Return the number of kills.

    before: setup that runs first, without kills. whole: kill the whole process, or only the conductor. stride: test
    only every n-th point.
    """

    def one(faults: Faults, whole: bool) -> None:
        cloud.faults = Faults()
        if before is not None:
            before(cloud)
        run_scenario(cloud, begin, faults=faults, whole=whole, expect=expect)
        delete_all_servers(cloud)

    plain = Faults()
    one(plain, True)
    points: list[tuple[When, int]] = [("before", at) for at in range(1, plain.commits + 1)]
    points += [("effect", at) for at in range(1, plain.effects + 1)]
    points += [("after", at) for at in range(1, plain.commits + 1)]
    run_count = 0
    for when, at in points[::stride]:
        for every in whole:
            if when == "after" and not every:  # what a new conductor finds then, it finds after the next "before" too
                continue
            faults, who = Faults(at, when), "all" if every else "conductor"
            where = f"killed {when} {'effect' if when == 'effect' else 'commit'} {at}, {who}"
            try:
                one(faults, every)
            except Exception as error:
                raise AssertionError(f"{where}: {error!r}") from error
            run_count += faults.fired
    return run_count


class _AdoptedRun:
    """A workflow run as a repeated step sees it after a takeover: with a higher epoch."""

    def __init__(self, run: Any) -> None:
        self._run, self.epoch = run, run.epoch + 1

    def __getattr__(self, name: str) -> Any:
        return getattr(self._run, name)


def repeat_step(step: Step) -> Step:
    """Make do and undo run a second time when they are done, as after a crash before the commit.

    `at_once` has no effects that a second call could double. Without it, `do` is called in each case.
    """

    def repeat(function: Any) -> Any:
        def repeated(api: Any, run: Any) -> Any:
            outcome = function(api, run)
            return function(api, _AdoptedRun(run)) if outcome is None or isinstance(outcome, Done) else outcome

        return repeated

    undo = step.undo if step.undo is NOTHING else repeat(step.undo)
    return dataclasses.replace(step, do=repeat(step.do), undo=undo, at_once=None)


class Interruption(Faults):
    """A Faults that runs a concurrent action at the chosen point instead of killing the process."""

    def __init__(self, at: int, when: When, action: Callable[[], object]) -> None:
        super().__init__(at, when)
        self._action = action

    def fire(self) -> None:
        if self.armed and not self.fired:
            self.fired = True
            self._action()


def run_with_interruptions(
    cloud: Cloud,
    begin: Callable[[Cloud], list[str]],
    action: Callable[[Cloud, list[str]], object],
    *,
    expect: Expect | None = None,
    before: Begin | None = None,
) -> int:
    """Run a scenario repeatedly, calling `action` after each commit and side effect that follows the request.

    These are the points at which a concurrent request can interleave. Returns the number of interruptions.
    """
    run_count = 0
    for when in ("after", "effect"):
        at = 0
        while True:
            at += 1
            cloud.faults = Faults()
            if before is not None:
                before(cloud)
            uuids = begin(cloud)
            faults = Interruption(at, when, lambda: action(cloud, uuids))  # noqa: B023
            try:
                run_scenario(cloud, lambda _cloud: None, faults=faults, expect=expect)
                delete_all_servers(cloud)
            except Exception as error:
                raise AssertionError(f"interrupted after {when} {at}: {error!r}") from error
            if not faults.fired:
                break
            run_count += 1
    return run_count


def run_for(cloud: Cloud, seconds: float) -> None:
    """Run the cloud until this many seconds have passed."""
    until = cloud.clock.seconds + seconds
    cloud.run(until=lambda: cloud.clock.seconds > until)


def skip_time(cloud: Cloud, seconds: float) -> None:
    """Move the clock at once, and do the work that is due then."""
    cloud.clock.seconds += seconds
    cloud.work()


def fault(cloud: Cloud, uuid: str, cell: str = "cell1") -> str:
    return str(servers.get_faults(cloud.files[cell], [uuid])[uuid].message)


def change_network(cloud, **values):
    (private,) = cloud.network.list_networks(name="private")
    cloud.network._update("network", private["id"], values, {})
    return private["id"]


def create_image(cloud: Cloud, server: str) -> str:
    """Ask for a snapshot."""
    with preserved():
        ctx = _request(cloud)
        found = find(cloud.api, ctx, server)
        take = volume_backed_snapshot.take if snapshot.is_volume_backed(cloud.api, found) else snapshot.take
        take(cloud.api, ctx, found, "picture", {})
    return server


def create_backup(cloud: Cloud, server: str) -> str:
    """Ask for a backup that replaces the one before."""
    call_use_case(cloud, server, snapshot.back_up, "backup", {}, "daily", 1)
    return server
