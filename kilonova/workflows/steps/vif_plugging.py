"""Waiting for network-vif-plugged events. A guest starts paused so that it does not boot before its ports work."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network.port_binding import Vif, is_ready
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import AnyRun, Done, Outcome, Parked, StepFunction
from kilonova.workflows.evidence import history

LOG = logging.getLogger(__name__)

POLL_S: Final = 30.0  # interval for asking the network service, in case an event was lost

DOWN_NOTE: Final = "ports_down"
"""Key of a note with ports that the step has just updated, and then seen down. They are polled at first, because
Neutron has reported the update, and holds further events back for `send_events_interval`."""

_SEND_EVENTS_INTERVAL_S: Final = 2.0  # Neutron's default
_EARLY_POLL_S: Final = 0.4


class VifsNotPlugged(KilonovaError):
    """The network service did not report in time that the interfaces are plugged, or reported a failure."""

    status, code = 500, "vifs_not_plugged"
    message = "Virtual Interface creation failed: no network-vif-plugged for {ports} within {seconds} seconds."


def list_unplugged(vifs: Iterable[Vif]) -> list[str]:
    """Return the ids of the ports that were not active when the vifs were read. Later events do not change the list."""
    return [vif["id"] for vif in vifs if not vif["active"]]


def should_start_paused(api: ApiContext, vifs: Iterable[Vif]) -> bool:
    """Return whether a guest with these interfaces starts paused."""
    return bool(api.settings.vif_plugging_timeout and list_unplugged(vifs))


def wait_until_plugged(
    vifs: Callable[[AnyRun], Iterable[Vif]], resume: StepFunction[Any, Any]
) -> Callable[[ApiContext, AnyRun], Outcome[Any]]:
    """Return a step function that waits for the event network-vif-plugged of every port, and then calls `resume`.

    Events may be lost, so the ports are also polled, at intervals and after a change of conductor. The step does
    nothing if the guest was not started paused. Raises VifsNotPlugged.
    """

    def do(api: ApiContext, run: AnyRun) -> Outcome[Any]:
        if not should_start_paused(api, vifs(run)):
            return Done()
        if history.is_restored(run.epoch) and _is_running(api, run):  # the network service may be restored too
            return resume(api, run)
        awaited = list_unplugged(vifs(run))
        failed = [port for port in awaited if _has_failed_event(run, port)]
        plugged = run.notes.get("plugged", ())
        missing = [port for port in awaited if port not in plugged and run.event("network-vif-plugged", port) is None]
        remaining = api.settings.vif_plugging_timeout - run.elapsed
        held_back = set(missing) <= set(run.notes.get(DOWN_NOTE, ()))
        if missing and (run.expired or run.epoch > 1 or held_back):
            active = [port["id"] for port in api.network.list_ports(device_id=run.subject) if is_ready(port)]
            if run.epoch == 1 and not held_back and (unreported := [port for port in missing if port in active]):
                LOG.warning(
                    "Port %s is active without network-vif-plugged. Check [nova] in neutron.conf.", unreported[0]
                )
            missing = [port for port in missing if port not in active]
            if active != list(plugged):
                run.note("plugged", active)
        if missing and remaining > 0 and not failed:
            pause = _EARLY_POLL_S if held_back and run.elapsed < _SEND_EVENTS_INTERVAL_S else POLL_S
            return Parked([("network-vif-plugged", port) for port in missing], min(remaining, pause))
        if missing or failed:
            error = VifsNotPlugged(ports=", ".join(failed or missing), seconds=api.settings.vif_plugging_timeout)
            if api.settings.vif_plugging_is_fatal:
                raise error
            LOG.warning("%s Server %s starts anyway.", error, run.subject)
        return resume(api, run)

    return do


def _is_running(api: ApiContext, run: AnyRun) -> bool:
    """Return whether the guest that a build or a rebuild has started paused is running already."""
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None or server.host is None or hasattr(run.params, "migration"):
        return False
    guest = host_evidence.ask(api, server.host, run.subject).guest
    return guest is not None and guest.power_state == states.RUNNING


def _has_failed_event(run: AnyRun, port: str) -> bool:
    event = run.event("network-vif-plugged", port)
    return event is not None and event.payload.get("status") == "failed"
