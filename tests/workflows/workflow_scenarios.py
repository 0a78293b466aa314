"""One row for each way in which users start a workflow. `test_every_workflow.py` runs each row with every fault.

A new action needs a row in SCENARIOS, at the end of this file, and mostly nothing else:

    Scenario("rescue", states.RESCUED),
    Scenario("unrescue", states.ACTIVE, after=("rescue",)),
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from kilonova.bus.notifications import Notifications
from kilonova.compute import aggregates, cached_images, services
from kilonova.compute.servers.actions import ROWS, Action
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.db.queries.hosts import COMPUTE
from kilonova.embedded.volumes.volumes import POOLS
from kilonova.workflows.engine.step import AnyWorkflow
from tests.support.resources import root_volume
from tests.workflows import live_migration_scenarios, move_requests, recovery_scenarios
from tests.workflows.cloud import HOSTS, Cloud
from tests.workflows.fake_manila import share
from tests.workflows.scenarios import (
    add_accelerators,
    attach,
    attach_interface,
    attach_share,
    boot,
    boot_with_accelerator_ports,
    booted,
    change_password,
    create_backup,
    create_image,
    detach,
    detach_interface,
    detach_share,
    from_volume,
    guaranteed_port,
    port,
    rebuild,
    refresh_volume,
    remove,
    report_event,
    request_action,
    rescue,
    restore,
    server_group,
    soft_delete,
    take_snapshot,
    volume,
)


def active_server(cloud: Cloud) -> str:
    """An ACTIVE server with a user's port, a volume and a place in a server group. The user has a free volume."""
    cloud.own_volumes = frozenset((volume(cloud),))
    return booted(cloud, **_everything(cloud))[0]


@dataclass(frozen=True, slots=True)
class Scenario:
    """One way in which users start a workflow, and the expected state of the server afterwards.

    name: of the action's row in `kilonova/compute/servers/actions.py`, or of the workflow where no action starts it. A
    further scenario of an action has a name of its own, and names its workflows. ends: the server's vm_state
    afterwards; None when there is no server. after: the scenarios that bring the server into the state in which the
    action is allowed, in their order. start(cloud, server): makes the request, and returns the server if it is new. By
    default the action is begun without parameters. prepare(cloud): makes the server and returns it, or "". fails: the
    vm_states that a failure may leave, besides that before the request. again: a failure leaves the server half done,
    and the same request finishes it. workflows: those that the request starts, where the action's row does not tell.
    """

    name: str
    ends: str | None
    after: tuple[str, ...] = ()
    start: Callable[[Cloud, str], str | None] | None = None
    prepare: Callable[[Cloud], str] = active_server
    fails: tuple[str, ...] = ()
    again: bool = False
    workflows: tuple[str, ...] = ()

    @property
    def runs(self) -> tuple[str, ...]:
        """Names of the workflows that the scenario runs."""
        return self.workflows or (ROWS[self.name].workflow if self.name in ROWS else self.name,)

    @property
    def has_server(self) -> bool:
        """Whether the scenario concerns one server, which its user could delete concurrently."""
        return self.ends is not None or "delete" in self.runs

    def request(self, cloud: Cloud, server: str) -> str | None:
        """Make the request."""
        if self.start is not None:
            return self.start(cloud, server)
        request_action(cloud, server, self.name)
        return server


# -- servers -----------------------------------------------------------------------------------------------------------


def _everything(cloud: Cloud) -> dict[str, Any]:
    return {
        "devices": from_volume(),
        "networks": [{"port": port(cloud)}],
        "hints": {"group": [server_group(cloud)]},
    }


def _create(cloud: Cloud, _server: str) -> str:
    """The guest does not start on the first host, so the build goes on to an alternate."""
    cloud.failing_spawns = 1
    return boot(cloud, **_everything(cloud))[0]


def _create_without_host(cloud: Cloud, _server: str) -> str:
    return boot(cloud, availability_zone="nova:nowhere", may_force_host=True)[0]


def _accelerators(cloud: Cloud) -> str:
    add_accelerators(cloud)
    return ""


def _create_accelerated(cloud: Cloud, _server: str) -> str:
    return boot(cloud, flavor_ref="fpga", networks="none")[0]


def _create_with_accelerator_port(cloud: Cloud, _server: str) -> str:
    """The flavor has a device profile too, and the guest does not start on the first host."""
    cloud.failing_spawns = 1
    return boot_with_accelerator_ports(cloud, flavor_ref="fpga")


def _server_with_accelerator_port(cloud: Cloud) -> str:
    server = boot_with_accelerator_ports(add_accelerators(cloud))
    cloud.run()
    return server


def server_on_a_volume(cloud: Cloud) -> str:
    """An ACTIVE server whose root disk is a volume."""
    image = cloud.images.list_images(visibility="public")[0]["id"]
    disk = root_volume(image)
    return booted(cloud, image_ref="", devices=[disk], networks=[{"port": port(cloud)}])[0]


def _server_with_a_backup(cloud: Cloud) -> str:
    return create_backup(cloud, active_server(cloud))


def _attach(cloud: Cloud, server: str) -> None:
    attach(cloud, server, _free_volume(cloud))


def _detach(cloud: Cloud, server: str) -> None:
    detach(cloud, server, _free_volume(cloud))


def _refresh(cloud: Cloud, server: str) -> None:
    refresh_volume(cloud, server, _free_volume(cloud))


def _extend(cloud: Cloud, server: str) -> None:
    cloud.volumes.action(None, _free_volume(cloud), "os-extend", {"new_size": 2})


def _migrate_volume(cloud: Cloud, server: str) -> None:
    cloud.volumes.action(None, _free_volume(cloud), "os-migrate_volume", {"host": POOLS[1]})


def _switched_off(cloud: Cloud, server: str) -> None:
    report_event(cloud, "power-update", server, "POWER_OFF")


def _switched_on(cloud: Cloud, server: str) -> None:
    report_event(cloud, "power-update", server, "POWER_ON")


def _take_snapshot(cloud: Cloud, server: str) -> None:
    take_snapshot(cloud, _free_volume(cloud))


def _attach_port(cloud: Cloud, server: str) -> None:
    attach_interface(cloud, server, port(cloud))


def _server_and_guaranteed_port(cloud: Cloud) -> str:
    guaranteed_port(cloud)
    return active_server(cloud)


def _attach_guaranteed_port(cloud: Cloud, server: str) -> None:
    (needy,) = (port["id"] for port in cloud.network.list_ports() if port["resource_request"])
    attach_interface(cloud, server, needy)


def _attach_share(cloud: Cloud, server: str) -> None:
    attach_share(cloud, server, _share(cloud))


def _detach_share(cloud: Cloud, server: str) -> None:
    detach_share(cloud, server, _share(cloud))


def _share(cloud: Cloud) -> str:
    cloud.manila.shares = cloud.manila.shares or [share()]
    return str(cloud.manila.shares[0]["id"])


def _free_volume(cloud: Cloud) -> str:
    (made,) = cloud.own_volumes
    return made


# -- work that a conductor does in the place of a request --------------------------------------------------------------


def _no_server(_cloud: Cloud) -> str:
    return ""


def _only_a_volume(cloud: Cloud) -> str:
    cloud.own_volumes = frozenset((volume(cloud),))
    return ""


def _delete_unscheduled(cloud: Cloud, _server: str) -> None:
    """The server has no host yet, and its user's volume is to be deleted with it."""
    remove(cloud, boot(cloud, devices=from_volume(False, volume_id=_free_volume(cloud), flagged=True))[0])


def _join_aggregate(cloud: Cloud, _server: str) -> None:
    """Add a host to an aggregate while Placement is unreachable."""
    aggregate = aggregates.create(cloud.api, "some", None)
    cloud.away = {"placement"}
    aggregates.add_host(cloud.api, aggregate.id, "sim-0001")
    cloud.away = set()


def _cache_images(cloud: Cloud, _server: str) -> None:
    """Pre-cache an image with notifications enabled. The host is one that no agent serves, so no thread downloads."""
    aggregate = replace(aggregates.create(cloud.api, "some", None), hosts=("gone",))
    api = replace(cloud.api, notifications=Notifications(Notifications(None).open_sender))
    cached_images.cache(api, service_context(overwrite=False), aggregate, [])


def _delete_host(cloud: Cloud, _server: str) -> None:
    """Delete a host whose agent is stopped, while Placement is unreachable."""
    cloud.stop_agent()
    cloud.away = {"placement"}
    services.delete(cloud.api, *services.get_by_host(cloud.api, f"sim-{HOSTS:04}", COMPUTE))
    cloud.away = set()


# -- the scenarios -----------------------------------------------------------------------------------------------------

_ERROR = (states.ERROR,)

SCENARIOS: Final[tuple[Scenario, ...]] = (
    Scenario("create", states.ACTIVE, prepare=_no_server, start=_create, fails=_ERROR, workflows=("boot", "build")),
    Scenario(
        "create without a host", states.ERROR, prepare=_no_server, start=_create_without_host, workflows=("boot",),
    ),
    Scenario("build_with_accelerators", states.ACTIVE, prepare=_accelerators, start=_create_accelerated, fails=_ERROR),
    Scenario("create with an accelerator port", states.ACTIVE, prepare=_accelerators,
          start=_create_with_accelerator_port, fails=_ERROR, workflows=("build_with_accelerators",)),
    Scenario("delete with an accelerator port", None, prepare=_server_with_accelerator_port, start=remove, again=True,
          workflows=("delete",)),
    Scenario("delete", None, start=remove, again=True),
    Scenario("delete without a host", None, prepare=_no_server, after=("create without a host",), start=remove,
          again=True, workflows=("delete",)),
    Scenario("soft-delete", states.SOFT_DELETED, start=soft_delete),
    Scenario("restore", states.ACTIVE, after=("soft-delete",), start=restore),
    Scenario("delete what could be restored", None, after=("soft-delete",), start=remove, again=True,
          workflows=("delete",)),
    Scenario("os-stop", states.STOPPED),
    Scenario("os-start", states.ACTIVE, after=("os-stop",)),
    Scenario("reboot-soft", states.ACTIVE),
    Scenario("reboot-hard", states.ACTIVE, after=("suspend",), fails=_ERROR),
    Scenario("stop-crashed", states.STOPPED, after=("os-stop",)),
    Scenario("power-update-off", states.STOPPED, start=_switched_off),
    Scenario("power-update-on", states.ACTIVE, after=("power-update-off",), start=_switched_on),
    Scenario("pause", states.PAUSED),
    Scenario("unpause", states.ACTIVE, after=("pause",)),
    Scenario("suspend", states.SUSPENDED, fails=_ERROR),
    Scenario("resume", states.ACTIVE, after=("suspend",), fails=_ERROR),
    Scenario("rescue", states.RESCUED, start=rescue, fails=_ERROR),
    Scenario("unrescue", states.ACTIVE, after=("rescue",), fails=_ERROR),
    Scenario("rebuild", states.ACTIVE, start=rebuild, fails=_ERROR),
    Scenario("rebuild a stopped server", states.STOPPED, after=("os-stop",), start=rebuild, fails=_ERROR,
          workflows=("rebuild",)),
    Scenario("rebuild-volume", states.ACTIVE, prepare=server_on_a_volume, start=rebuild, fails=_ERROR),
    Scenario("createImage", states.ACTIVE, start=create_image),
    Scenario("createImage-volumes", states.ACTIVE, prepare=server_on_a_volume, start=create_image),
    Scenario("createBackup", states.ACTIVE, prepare=_server_with_a_backup, start=create_backup),
    Scenario("os-migrateLive", states.ACTIVE, start=live_migration_scenarios.migrate_live),
    Scenario(
        "move_batch", None, prepare=live_migration_scenarios.disabled_host,
        start=live_migration_scenarios.drain_disabled_host,
    ),
    Scenario("changePassword", states.ACTIVE, start=change_password),
    Scenario("trigger_crash_dump", states.ACTIVE),
    Scenario("attach-volume", states.ACTIVE, start=_attach),
    Scenario("detach-volume", states.ACTIVE, after=("attach-volume",), start=_detach),
    Scenario("refresh-volume", states.STOPPED, after=("attach-volume", "os-stop"), start=_refresh),
    Scenario("extend-volume", states.ACTIVE, after=("attach-volume",), start=_extend),
    Scenario("swap-volume", states.ACTIVE, after=("attach-volume",), start=_migrate_volume),
    Scenario("assisted_snapshot", states.ACTIVE, after=("attach-volume",), start=_take_snapshot),
    Scenario("attach-interface", states.ACTIVE, start=attach_interface),
    Scenario("attach a port", states.ACTIVE, start=_attach_port, workflows=("attach_interface",)),
    Scenario("attach a port with bandwidth", states.ACTIVE, prepare=_server_and_guaranteed_port,
          start=_attach_guaranteed_port, workflows=("attach_interface",)),
    Scenario("detach a port with bandwidth", states.ACTIVE, prepare=_server_and_guaranteed_port,
          after=("attach a port with bandwidth",), start=detach_interface, workflows=("detach_interface",)),
    Scenario("detach-interface", states.ACTIVE, after=("attach-interface",), start=detach_interface),
    Scenario("detach a port", states.ACTIVE, start=detach_interface, workflows=("detach_interface",)),
    Scenario("attach-share", states.STOPPED, after=("os-stop",), start=_attach_share),
    Scenario("detach-share", states.STOPPED, after=("os-stop", "attach-share"), start=_detach_share),
    Scenario("start with a share", states.ACTIVE, after=("os-stop", "attach-share"), fails=_ERROR,
          start=partial(request_action, action="os-start"), workflows=("power",)),
    Scenario("stop with a share", states.STOPPED, after=("os-stop", "attach-share", "start with a share"),
          start=partial(request_action, action="os-stop"), workflows=("power",)),
    Scenario("shelve", states.SHELVED, start=move_requests.shelve),
    Scenario("shelve a server on a volume", states.SHELVED_OFFLOADED, prepare=server_on_a_volume,
       start=move_requests.shelve,
          fails=(states.SHELVED,), workflows=("shelve", "offload")),
    Scenario("shelveOffload", states.SHELVED_OFFLOADED, after=("shelve",), start=move_requests.offload),
    Scenario("unshelve-on-host", states.ACTIVE, after=("shelve",), start=move_requests.unshelve),
    Scenario("unshelve", states.ACTIVE, after=("shelve", "shelveOffload"), start=move_requests.unshelve, fails=_ERROR),
    Scenario("resize", states.RESIZED, prepare=move_requests.server_with_bandwidth, start=move_requests.resize),
    Scenario("confirmResize", states.ACTIVE, prepare=move_requests.server_with_bandwidth, after=("resize",),
          start=move_requests.confirm),
    Scenario("revertResize", states.ACTIVE, prepare=move_requests.server_with_bandwidth, after=("resize",),
       start=move_requests.revert,
          fails=_ERROR),
    Scenario("resize on its host", states.RESIZED, prepare=move_requests.server_bound_to_its_host,
          start=move_requests.resize_on_its_host, workflows=("resize",)),
    Scenario("revert on its host", states.ACTIVE, prepare=move_requests.server_bound_to_its_host,
          after=("resize on its host",), start=move_requests.revert, fails=_ERROR, workflows=("revert_resize",)),
    Scenario("migrate", states.RESIZED, after=("os-stop",), start=move_requests.migrate_to_an_alternate),
    Scenario("confirm-after-reset", states.ACTIVE, prepare=move_requests.server_reset_after_a_resize,
          start=move_requests.confirm_after_reset),
    Scenario("revert-after-reset", states.ACTIVE, prepare=move_requests.server_reset_on_a_lost_destination,
          start=move_requests.revert, fails=_ERROR),
    Scenario(
        "change-cell", states.ACTIVE, prepare=move_requests.server_in_the_wrong_cell, start=move_requests.change_cell,
        again=True,
    ),
    Scenario(
        "evacuate", states.ACTIVE, prepare=move_requests.server_on_a_dead_host, start=move_requests.evacuate,
        fails=_ERROR,
    ),
    Scenario(
        "recover", None, prepare=recovery_scenarios.protected_server, start=recovery_scenarios.recover,
        workflows=("recover_host",),
    ),
    Scenario("delete_volumes", None, prepare=_only_a_volume, start=_delete_unscheduled),
    Scenario("mirror_aggregates", None, prepare=_no_server, start=_join_aggregate),
    Scenario("forget_host", None, prepare=_no_server, start=_delete_host),
    Scenario("follow_caching", None, prepare=_no_server, start=_cache_images),
)  # fmt: skip

BY_NAME: Final = {scenario.name: scenario for scenario in SCENARIOS}


def list_missing_scenarios(workflows: Iterable[AnyWorkflow], actions: Iterable[Action]) -> list[str]:
    """Return a hint on what to add, and where, for each workflow and action that no scenario runs."""
    started = [row for row in actions if row.workflow]
    known = {name for scenario in SCENARIOS for name in scenario.runs} | {row.workflow for row in started}
    where = "to SCENARIOS in tests/workflows/workflow_scenarios.py, so that the tests run it with every fault."
    return [
        f'No scenario runs the action {row.name}: add Scenario("{row.name}", <the vm_state after it>) {where}'
        for row in started
        if row.name not in BY_NAME
    ] + [
        f'No scenario runs the workflow {one.name}: add Scenario("{one.name}", <its final vm_state>, start=…) {where}'
        for one in workflows
        if one.name not in known
    ]
