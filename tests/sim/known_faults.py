"""Deliberate bugs that are patched into the product temporarily, to prove that the simulation finds them."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from typing import Any, Final
from unittest.mock import Mock, patch

import msgspec

from kilonova.agent import commands
from kilonova.agent.evacuated_guests import EvacuatedGuests
from kilonova.bus.calls import ReconcileResult
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.ha import destinations, leftovers, plan
from kilonova.compute.ha.modes import Modes
from kilonova.compute.ha.recoveries import Progress
from kilonova.compute.servers import action_start, actions
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.storage import volume_attachments
from kilonova.conductor.ha import monitor
from kilonova.conductor.ha.attempt import Attempt
from kilonova.conductor.ha.silence import Silence
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.virt.simulated import snapshots
from kilonova.virt.simulated.store import GuestStore
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine.step import Step
from kilonova.workflows.moves import evacuate, recovery
from tests.sim import cloud
from tests.sim.restores.hypervisors import MarkedHypervisors
from tests.workflows.harness import _changed

_override, _build_message = action_start.cancel_workflows, destinations._build_message
_remove = GuestStore.remove


def _attach_unrecorded(
    api: ApiContext, ctx: Context, found: FoundServer, volume_id: str, **_options: Any
) -> BlockDevice:
    """The volume is reserved first; killed then, the request leaves nothing that would free it."""
    server, cell = require_cell(found)
    row = actions.ROWS["attach-volume"]
    actions.check(api, row, server, ctx)
    reserved = api.volumes.create_attachment(ctx, volume_id, server.uuid)["id"]
    device = BlockDevice(
        uuid=ids.new_uuid(),
        source_type="volume",
        destination_type="volume",
        volume_id=volume_id,
        volume_size=1,
        device_name="/dev/vdx",
        attachment_id=reserved,
    )
    with api.cells.database(cell).write() as connection:
        block_devices.insert(connection, server.uuid, [device])
        new = action_start.accept_action(
            connection, api, ctx, cell, server, row, volume_attachments.VolumeParams(device)
        )
    wake(api, cell, new.id, ctx)
    return device


def _override_nothing(connection: Any, tables: Any, server: str, names: Collection[str] | None) -> list[str]:
    """Only a delete ends what was accepted before; a pause may end after the hard reboot that came later."""
    return _override(connection, tables, server, names) if names is None else []


def _override_some(connection: Any, tables: Any, server: str, names: Collection[str] | None) -> list[str]:
    """A delete knows all workflows but one."""
    if names is None:
        names = {workflow.name for workflow in WORKFLOWS} - {"power"}
    return _override(connection, tables, server, names)


class _LeakyPlacement:
    """Placement, as seen by an undo that does not give back what was claimed."""

    def __init__(self, placement: Any) -> None:
        self._placement = placement

    def __getattr__(self, name: str) -> Any:
        return (lambda _server: True) if name == "delete_allocations" else getattr(self._placement, name)


def _forget_allocation(step: Step) -> Step:
    if step.name != "claim":
        return step

    def undo(api: ApiContext, run: Any) -> Any:
        return step.undo(dataclasses.replace(api, placement=_LeakyPlacement(api.placement)), run)

    return dataclasses.replace(step, undo=undo)


def _ignore(*_arguments: Any) -> None:
    return None


def _trust_silence(attempt: Attempt) -> None:
    attempt.checked_at = clock.monotonic()


def _plan_singly(*arguments: Any) -> Any:
    return msgspec.structs.replace(_build_message(*arguments), together=())


@contextmanager
def _prefer_stopped() -> Iterator[None]:
    def get_rank(member: Any) -> tuple[int, bool]:
        return -(member.priority or 0), not member.stopped

    with patch.object(destinations, "get_rank", get_rank), patch.object(recovery, "get_rank", get_rank):
        yield


def _remove_with_disks(store: GuestStore, host: str, server: str, **_keep: bool) -> None:
    _remove(store, host, server, keep_disks=False)


def _stop_guests(driver: MarkedHypervisors, _changed: Any) -> None:
    (host,) = driver.hosts()
    for guest in driver.guests(host):
        driver.power(host, guest.server, "shutdown", 0)


def _attach_instead(driver: MarkedHypervisors, host: str, server: str, device: Any) -> None:
    for vif in driver.spec(host, server).vifs:
        driver.detach(host, server, vif, 0)
    super(MarkedHypervisors, driver).attach(host, server, device)


def _forget_attach(driver: MarkedHypervisors, host: str, server: str, _device: Any) -> None:
    driver.guest(host, server)


_FORGETFUL: Final = [_changed(workflow, _forget_allocation) for workflow in WORKFLOWS]

FAULTS: Final[dict[str, Callable[[], AbstractContextManager[Any]]]] = {
    "a volume is reserved before anything is written down": lambda: patch.object(
        volume_attachments, "attach", _attach_unrecorded
    ),
    "a pause ends after a later hard reboot": lambda: patch.object(action_start, "cancel_workflows", _override_nothing),
    "a delete does not cancel a power action": lambda: patch.object(action_start, "cancel_workflows", _override_some),
    "an undo forgets an allocation": lambda: patch.object(
        cloud, "create_conductor", partial(cloud.create_conductor, workflows=_FORGETFUL)
    ),
}
HOST_FAILURE_FAULTS: Final[dict[str, Callable[[], AbstractContextManager[Any]]]] = {
    "an agent runs the commands that waited in the broker": lambda: patch.object(EvacuatedGuests, "check", _ignore),
    "a silent host is not checked": lambda: patch.object(Attempt, "_require_no_response", _trust_silence),
    "the hosts of a rack are fenced": lambda: patch.object(Silence, "find_outage", _ignore),
    "a host is evacuated without fencing": lambda: patch.object(Attempt, "_fence", lambda _: Mock()),
    "a host that has responded is fenced after one check": lambda: patch.object(monitor, "has_responded", _ignore),
    "any host counts as sharing the storage": lambda: patch.object(Modes, "list_storage_peers", _ignore),
    "a host that lacks the files is tried again": lambda: patch.object(recovery, "LACKS_FILES", "never said"),
    "an affinity group is planned server by server": lambda: patch.object(destinations, "_build_message", _plan_singly),
    "a failed evacuation leaves its server in ERROR": lambda: patch.object(
        evacuate, "_get_state_without_attempt", lambda *_: {"vm_state": "error"}
    ),
    "room that becomes free is not used": lambda: patch.object(leftovers, "_use_room", _ignore),
    "a server without room raises no alert": lambda: patch.object(Progress, "needs_operator", False),
    "stopped servers get room first": _prefer_stopped,
    "failed hosts do not share the room": lambda: patch.object(plan, "_list_waiting", lambda *_: ([], [])),
}
RESTORE_FAULTS: Final[dict[str, Callable[[], AbstractContextManager[Any]]]] = {
    "rule 1: a hard reboot deletes the root disk": lambda: patch.object(GuestStore, "remove", _remove_with_disks),
    "rule 1: an unshelved server gets an empty disk": lambda: patch.object(snapshots, "read_boot_count", lambda *_: 0),
    "rule 2: a resize leaves the original running": lambda: patch.object(commands, "power", _ignore),
    "rule 3: an agent stops its guests when it starts": lambda: patch.object(MarkedHypervisors, "watch", _stop_guests),
    "rule 3: a new device replaces the interfaces": lambda: patch.object(MarkedHypervisors, "attach", _attach_instead),
    "rule 4: a guest does not get its new device": lambda: patch.object(MarkedHypervisors, "attach", _forget_attach),
    "rule 4: a guest without a record is not reported": lambda: patch.object(
        ReconcilerLoop, "_run_on_request", lambda *_: ReconcileResult((), ())
    ),
}


@contextmanager
def inject_bug(name: str) -> Iterator[None]:
    """Patch the named bug into the product during the block."""
    with (FAULTS | HOST_FAILURE_FAULTS | RESTORE_FAULTS)[name]():
        yield
