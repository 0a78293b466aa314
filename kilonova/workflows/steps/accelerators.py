"""The step `accelerators` of a build: creates accelerator requests (ARQs) and binds them to the claimed providers.

The flavor's profile and those of ports are bound together, because Cyborg accepts one binding for each server.

A retried step finds bound ARQs by their server, but unbound ARQs name no server. So the step first saves the ids of the
existing unbound ARQs, then creates its own and saves their ids. If the conductor dies in between, the conductor that
takes over deletes the ARQs that have appeared since the first save and stay unbound.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from kilonova.clients.accelerators import BOUND, FAILED, INITIAL, Binding
from kilonova.clients.rest import Doc, EndpointNotFound, RemoteInvalid, RemoteNotFound
from kilonova.compute.accelerators import format_requester_id, get_profile_name, list_arqs_of_deleted_ports
from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.core.errors import Conflict, KilonovaError
from kilonova.core.pci.ports import get_arq
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import Server
from kilonova.workflows.engine.step import AnyRun, Done, Outcome, Parked

LOG = logging.getLogger(__name__)

EVENT: Final = "accelerator-request-bound"
POLL_S: Final = 30.0
"""Interval for asking the accelerator service, in case an event was lost."""
SHORT_POLL_S: Final = 1.0
"""The polling interval once an event has arrived for an ARQ that the service does not show as bound yet."""
ABANDONED_AFTER_S: Final = 30.0
"""An ARQ that stays unbound for so long is orphaned, because a build binds its ARQs at once."""

FLAVOR: Final = ""
Profiles = Mapping[str, str]
"""The names of a server's device profiles, by the id of their port. That of the flavor has the key `FLAVOR`."""

_FUNCTION_HANDLES: Final = ("PCI", "TEST_PCI")  # the second is from Cyborg's fake driver
_CREATED, _UNBOUND_BEFORE, _SUSPECTS = "arqs", "arqs_before", "arqs_stray"  # notes
_PROVIDERS: Final = "arqs_providers"  # note


class AcceleratorsMissing(Conflict):
    """The server's flavor or one of its ports needs an accelerator that is not bound, so its guest cannot start."""

    code, message = "accelerators_missing", "The accelerator service lists no accelerators for {owner}."


class AcceleratorsNotBound(KilonovaError):
    """The accelerator service did not bind the devices, or not in time."""

    status, code, message = 500, "accelerators_not_bound", "Build failed: accelerator requests {arqs} {why}."


def bind(api: ApiContext, run: AnyRun, profiles: Profiles, project: str, selection: Selection) -> Outcome[Any]:
    """Bind the devices of device profiles to the server on the chosen host, and wait until all are bound."""
    requests = api.accelerators.list_requests(run.subject)
    if not requests:
        created = run.notes.get(_CREATED)
        if created is None:
            pause = _remove_orphans(api, run, profiles)
            if pause is not None:
                return pause
            created = _create(api, run, profiles)
        requests = _start_binding(api, run, created, project, selection)
    return _check_binding(api, run, requests)


def release(api: ApiContext, run: AnyRun, profiles: Profiles) -> Outcome[Any]:
    """Delete the server's ARQs, including unbound and orphaned ones."""
    if created := run.notes.get(_CREATED):  # by id: another conductor may have bound those of the next host already
        _delete_each(api, [arq["uuid"] for arq in created])
    else:
        api.accelerators.delete_for_server(run.subject)
    pause = None if _CREATED in run.notes else _remove_orphans(api, run, profiles)
    if pause is None and (_CREATED in run.notes or _UNBOUND_BEFORE in run.notes):
        run.note(_UNBOUND_BEFORE, None)
        run.note(_CREATED, None)
    return pause


def note_providers(api: ApiContext, run: AnyRun) -> None:
    """Store the providers of the server's ARQs for `restore`, unless an earlier call has."""
    if _PROVIDERS not in run.notes and (requests := api.accelerators.list_requests(run.subject)):
        groups = {format_requester_id(arq["device_profile_group_id"]): [arq["device_rp_uuid"]] for arq in requests}
        run.note(_PROVIDERS, groups)


def restore(api: ApiContext, run: AnyRun, profile: str, project: str, node: str) -> Parked | None:
    """Bind the server to the providers that `note_providers` has stored, if any. Only logs a failure to bind."""
    if _PROVIDERS not in run.notes:
        return None
    request = json.dumps({"mappings": run.notes[_PROVIDERS]}).decode()
    try:
        outcome = bind(api, run, {FLAVOR: profile}, project, Selection("", node, "", "", request))
    except AcceleratorsNotBound as error:
        LOG.warning("Server %s does not get its accelerators on %s back: %s", run.subject, node, error.text)
        return None
    return outcome if isinstance(outcome, Parked) else None


def describe_bound(api: ApiContext, server: Server) -> list[dict[str, Any]]:
    """Return the ARQs that are bound to a server for its flavor, in the form that hypervisor drivers receive.

    Raises AcceleratorsMissing if there are none, or if a port has lost its ARQ: another server may have its function.
    """
    requests = {arq["uuid"]: arq for arq in api.accelerators.list_requests(server.uuid)}
    for vif in server.network_info:
        if (arq := get_arq(vif)) and requests.pop(arq, None) is None:
            raise AcceleratorsMissing(owner=f"port {vif['id']} of server {server.uuid}")
    if get_profile_name(server.flavor.get("extra_specs") or {}) is None:
        return []
    if not (of_flavor := requests.keys() - set(list_arqs_of_deleted_ports(server))):
        raise AcceleratorsMissing(owner=f"server {server.uuid}")
    return [_describe(requests[arq]) for arq in sorted(of_flavor)]


def delete_bound(api: ApiContext, server: str) -> None:
    """Delete the ARQs that are bound to a server. Does nothing in a cloud without an accelerator service."""
    try:
        api.accelerators.delete_for_server(server)
    except EndpointNotFound:
        return


def _create(api: ApiContext, run: AnyRun, profiles: Profiles) -> list[Doc]:
    run.note(_UNBOUND_BEFORE, sorted(_list_unbound(api, profiles)))
    unrecorded: list[str] = []
    run.on_lease_lost(partial(_delete_each, api, unrecorded))
    recorded: list[Doc] = []
    for port, profile in profiles.items():
        created, owner = api.accelerators.create_requests(profile), {"port": port} if port else {}
        unrecorded += [arq["uuid"] for arq in created]
        recorded += [{"uuid": arq["uuid"], "group": arq["device_profile_group_id"], **owner} for arq in created]
    run.note(_CREATED, recorded)
    unrecorded.clear()  # from here on the conductor that adopts the build finds them in the note
    return recorded


def _delete_each(api: ApiContext, arqs: list[str]) -> None:
    for arq in arqs:
        api.accelerators.delete_request(arq)


def _list_unbound(api: ApiContext, profiles: Profiles) -> set[str]:
    """Return the ids of the device profiles' ARQs that are not bound to any server."""
    return {
        arq["uuid"]
        for arq in api.accelerators.list_requests()
        if arq["device_profile_name"] in profiles.values() and arq["state"] == INITIAL and not arq.get("instance_uuid")
    }


def _remove_orphans(api: ApiContext, run: AnyRun, profiles: Profiles) -> Parked | None:
    """Delete the accelerator requests (ARQs) that an interrupted call of this step created but did not record.

    Returns a wait (`Parked`) while the suspected ARQs may still be bound by other builds, and None when finished.
    """
    if _UNBOUND_BEFORE not in run.notes:
        return None
    unbound = _list_unbound(api, profiles)
    suspected = run.notes.get(_SUSPECTS)
    if suspected is None:
        suspected = sorted(unbound - set(run.notes[_UNBOUND_BEFORE]))
        if not suspected:
            return None
        run.note(_SUSPECTS, suspected)
        return Parked((), ABANDONED_AFTER_S)
    if not run.expired:
        return Parked((), ABANDONED_AFTER_S)
    _delete_each(api, [arq for arq in suspected if arq in unbound])
    run.note(_UNBOUND_BEFORE, None)
    run.note(_SUSPECTS, None)
    return None


def _start_binding(
    api: ApiContext, run: AnyRun, created: Sequence[Doc], project: str, selection: Selection
) -> list[Doc]:
    """Ask the accelerator service to bind the ARQs. Returns the server's ARQs."""
    mappings = json.loads(selection.allocation_request)["mappings"]
    providers = {arq["uuid"]: mappings.get(format_requester_id(arq["group"], arq.get("port", ""))) for arq in created}
    ports = [arq["port"] for arq in created if "port" in arq]
    unplaced = [arq["uuid"] for arq in created if not providers[arq["uuid"]] or ports.count(arq.get("port")) > 1]
    if unplaced:
        raise AcceleratorsNotBound(arqs=", ".join(unplaced), why="have no provider: the device profile was changed")
    bindings = [Binding(arq, selection.node, chosen[0], run.subject, project) for arq, chosen in providers.items()]
    try:
        api.accelerators.bind(bindings)
    except RemoteNotFound as error:
        arqs = ", ".join(binding.arq for binding in bindings)
        raise AcceleratorsNotBound(arqs=arqs, why=f"could not be bound. {error.text.rstrip('.')}") from error
    except RemoteInvalid:
        requests = api.accelerators.list_requests(run.subject)
        if not requests:
            raise
        return requests  # a conductor that has lost the workflow without knowing it has bound them
    return api.accelerators.list_requests(run.subject)


def _check_binding(api: ApiContext, run: AnyRun, requests: Sequence[Doc]) -> Outcome[Any]:
    """Finish the step if all accelerator requests are bound, else make it wait.

    Raises AcceleratorsNotBound on failure or timeout.
    """
    failed = [
        arq["uuid"] for arq in requests if arq["state"] in FAILED or _get_event_status(run, arq["uuid"]) == "failed"
    ]
    if failed:
        raise AcceleratorsNotBound(arqs=", ".join(failed), why="could not be bound")
    # Cyborg binds ARQs one by one, and lists only those for the server that it has begun to bind.
    bound = {arq["uuid"] for arq in requests if arq["state"] == BOUND}
    pending = sorted({arq["uuid"] for arq in (*requests, *(run.notes.get(_CREATED) or ()))} - bound)
    if requests and not pending:
        return Done({"arqs": _describe_with_ports(run, requests)})
    remaining = api.settings.arq_binding_timeout - run.elapsed
    if remaining <= 0:
        why = f"were not bound within {api.settings.arq_binding_timeout} seconds"
        raise AcceleratorsNotBound(arqs=", ".join(pending), why=why)
    awaited = [arq for arq in pending if _get_event_status(run, arq) is None]
    poll = POLL_S if awaited == pending and pending else SHORT_POLL_S
    return Parked([(EVENT, arq) for arq in awaited], min(remaining, poll))


def _describe_with_ports(run: AnyRun, requests: Sequence[Doc]) -> list[dict[str, Any]]:
    """Describe bound ARQs, and add the `port` of those that have one. Raises AcceleratorsNotBound."""
    ports = {arq["uuid"]: {"port": arq["port"]} for arq in run.notes.get(_CREATED) or () if "port" in arq}
    unfit = [
        arq["uuid"] for arq in requests if arq["uuid"] in ports and arq["attach_handle_type"] not in _FUNCTION_HANDLES
    ]
    if unfit:
        raise AcceleratorsNotBound(arqs=", ".join(unfit), why="are for ports, but their devices are no PCI functions")
    return [_describe(arq) | ports.get(arq["uuid"], {}) for arq in sorted(requests, key=lambda arq: str(arq["uuid"]))]


def _get_event_status(run: AnyRun, arq: str) -> str | None:
    event = run.event(EVENT, arq)
    return None if event is None else str(event.payload.get("status"))


def _describe(arq: Doc) -> dict[str, Any]:
    """Return the fields of a bound ARQ that hypervisors need."""
    keys = ("uuid", "device_profile_group_id", "device_rp_uuid", "attach_handle_type", "attach_handle_info")
    of_mdev = ("attach_handle_uuid",) if arq.get("attach_handle_type") == "MDEV" else ()
    return {key: arq.get(key) for key in (*keys, *of_mdev)}
