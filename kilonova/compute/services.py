"""The os-services operations: list, enable, disable, force down and delete services."""

from __future__ import annotations

import logging
from functools import partial
from itertools import islice

from kilonova.cells.cell_databases import Cell
from kilonova.compute import aggregates, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import HIDDEN_SERVICES
from kilonova.compute.cell_fanout import read_each, search_cells
from kilonova.compute.crash_safe_call import hold
from kilonova.compute.hosts import HostNotFound
from kilonova.compute.notifications import resources
from kilonova.core import clock, ids
from kilonova.core.context import service_context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, Unavailable
from kilonova.db.queries import compute_nodes, host_workload, services, zones
from kilonova.db.queries import hosts as host_rows
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service, ServiceNotFound
from kilonova.db.queries.workflows.new_workflow import NewWorkflow

LOG = logging.getLogger(__name__)


class ServiceIdInvalid(Invalid):
    """The service id in the URL path does not have the form that this microversion requires."""

    code, message = "service_id_invalid", "Invalid service id {value!r}: it must be {what}."


class ServiceIdAmbiguous(Invalid):
    """Several cells have a service with this numeric id."""

    code, message = "service_id_ambiguous", "Service id {value} is not unique; use its UUID with version 2.53 or later."


class NotComputeService(Invalid):
    """The service is not nova-compute, the only kind that can be updated."""

    code, message = "not_compute", "Updating a {binary} service is not supported; only nova-compute services are."


class NothingToUpdate(Invalid):
    """The service update request has neither status nor forced_down."""

    code = "nothing_to_update"
    message = "No updates were requested. At least one of status and forced_down has to be given."


class ReasonWithoutDisabling(Invalid):
    """A disabled_reason was given for a service that is to be enabled."""

    code, message = "reason_without_disabling", "A disabled_reason can only be given with status disabled."


class EvacuationsPending(Invalid):
    """The host has not yet deleted its local copies of the servers evacuated from it."""

    code = "evacuations_pending"
    message = "Service on host {host} still has evacuations to clean up after; start the service there first."


class ServiceInUse(Conflict):
    """A host with servers or with migrations in progress cannot be removed."""

    code, message = "service_in_use", "Unable to delete the compute service on host {host}: it has {what}."


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    """A service record, with its availability zone and whether it is up.

    service: the database record; None if its cell is unreachable.
    """

    binary: str
    host: str
    zone: str = ""
    up: bool = False
    service: Service | None = None


def list_all(api: ApiContext, host: str | None = None, binary: str | None = None) -> list[ServiceStatus]:
    """List the services of all cells, optionally filtered by exact host and binary.

    For a cell that is down, only the host names are returned.
    """
    zone_by_host = zones.get_all_by_host(api.cells.api)
    statuses: list[ServiceStatus] = []
    for cell, cell_services in read_each(api, partial(services.list_services, host=host, binary=binary)):
        if cell_services is None:
            statuses += _list_down_cell_hosts(api, cell, host, binary)
            continue
        statuses += [
            _build_status(api, service, zone_by_host)
            for service in cell_services
            if service.binary not in HIDDEN_SERVICES
        ]
    return statuses


def _list_down_cell_hosts(api: ApiContext, cell: Cell, host: str | None, binary: str | None) -> list[ServiceStatus]:
    if binary not in (None, COMPUTE):
        return []
    with api.cells.api.read() as connection:
        mapped = host_rows.list_mappings(connection)
    return [ServiceStatus(COMPUTE, name) for name, uuid in mapped if uuid == cell.uuid and host in (None, name)]


def _build_status(api: ApiContext, service: Service, zone_by_host: dict[str, str]) -> ServiceStatus:
    settings = api.settings
    zone = settings.internal_service_availability_zone
    if service.binary == COMPUTE:
        zone = zone_by_host.get(service.host, settings.default_availability_zone)
    up = service.is_up(clock.utcnow(), settings.service_down_time)
    return ServiceStatus(service.binary, service.host, zone, up, service)


def get_status(api: ApiContext, service: Service) -> ServiceStatus:
    """Return a service together with its availability zone and whether it is up."""
    return _build_status(api, service, zones.get_all_by_host(api.cells.api))


# -- look-up


FoundService = tuple[Service, Cell]


def get_by_uuid(api: ApiContext, text: str) -> FoundService:
    """Return a service by its UUID. Raises ServiceIdInvalid and ServiceNotFound."""
    if not ids.is_uuid_like(text):
        raise ServiceIdInvalid(value=text, what="a UUID")
    return _require_one(_find_in_cells(api, ids.canonical_uuid(text)), text)


def get_by_id(api: ApiContext, text: str) -> FoundService:
    """Return a service by its numeric id. Raises ServiceIdInvalid, ServiceIdAmbiguous and ServiceNotFound."""
    number = ids.parse_row_id(text)
    if number is None:
        raise ServiceIdInvalid(value=text, what="a whole number")
    return _require_one(_find_in_cells(api, number), text)


def _find_in_cells(api: ApiContext, key: str | int) -> list[tuple[Service, Cell]]:
    """Return the service with a UUID, or up to two with a numeric id, which each cell may have."""
    found = search_cells(api, partial(services.get_service, key=key))
    matches = ((service, cell) for cell, service in found if service)
    return list(islice(matches, 2 if isinstance(key, int) else 1))


def _require_one(matches: list[tuple[Service, Cell]], text: str) -> FoundService:
    if not matches:
        raise ServiceNotFound(service=text)
    if len(matches) > 1:
        raise ServiceIdAmbiguous(value=text)
    return matches[0]


def get_by_host(api: ApiContext, host: str, binary: str) -> FoundService:
    """Return a host's compute service and its cell. binary: must be nova-compute.

    Raises HostNotFound and NotComputeService.
    """
    if binary != COMPUTE:
        raise NotComputeService(binary=binary)
    for cell, matches in search_cells(api, partial(services.list_services, host=host, binary=binary)):
        if matches:
            return matches[0], cell
    raise HostNotFound(host=host)


# -- changes


def set_status(api: ApiContext, service: Service, cell: Cell, *, enabled: bool, reason: str | None = None) -> None:
    """Enable or disable a compute service. Raises NotComputeService.

    A disabled host gets no new servers but keeps its existing servers.
    """
    _change(api, service, cell, enabled, reason, None)


def set_forced_down(api: ApiContext, service: Service, cell: Cell, *, forced_down: bool) -> None:
    """Set or clear a compute service's forced_down flag, which an operator sets after fencing its host.

    Raises NotComputeService and EvacuationsPending.
    """
    _change(api, service, cell, None, None, forced_down)


def update(
    api: ApiContext, service: Service, cell: Cell, status: str | None, reason: str | None, forced_down: bool | None
) -> ServiceStatus:
    """Change the status (enabled or disabled) and forced_down of a compute service; None changes nothing.

    Raises ReasonWithoutDisabling, NothingToUpdate, NotComputeService and EvacuationsPending.
    """
    _check_compute(service)
    if reason is not None and status == "enabled":
        raise ReasonWithoutDisabling
    if status is None and forced_down is None:
        raise NothingToUpdate
    _change(api, service, cell, None if status is None else status == "enabled", reason, forced_down)
    with cell.database.read() as connection:
        return get_status(api, services.require_service(connection, service.uuid))


def _check_compute(service: Service) -> None:
    if service.binary != COMPUTE:
        raise NotComputeService(binary=service.binary)


def _change(
    api: ApiContext, service: Service, cell: Cell, enabled: bool | None, reason: str | None, forced_down: bool | None
) -> None:
    _check_compute(service)
    with cell.database.write() as connection:
        if forced_down is not None:
            if not forced_down and service.forced_down and host_workload.was_evacuated(connection, service.host):
                raise EvacuationsPending(host=service.host)
            services.set_forced_down(connection, service.id, forced_down=forced_down)
        if enabled is not None:
            services.set_disabled(connection, service.id, disabled=not enabled, reason=reason)
    resources.send_compute_services(api.notifications, "update", cell.database, [service.host])
    hosts.notify_scheduler(api, [service.host])
    hosts.request_report(api, service.host)


def delete(api: ApiContext, service: Service, cell: Cell) -> None:
    """Delete a service.

    A compute host is also removed from its aggregates, its cell and Placement. Raises ServiceInUse.
    """
    host = service.host
    if service.binary != COMPUTE:
        with cell.database.write() as connection:
            services.delete_service(connection, service)
        resources.send_service(api.notifications, "delete", service)
        return
    _check_unused(api, cell, host)
    for aggregate in aggregates.list_for_host(api, host):
        aggregates.drop_host(api, aggregate, host)
    ctx = service_context(overwrite=False)
    with cell.database.write() as connection:
        providers = [node.uuid for node in compute_nodes.list_for_hosts(connection, [host])]
        services.delete_service(connection, service)
        compute_nodes.delete_node(connection, host)
        params = hosts.ForgetHost(host, tuple(providers))
        workflow = NewWorkflow(ids.new_uuid(), "forget_host", service.uuid, params, ctx.to_message())
        call = hold(connection, api, ctx, cell.uuid, workflow)
    resources.send_service(api.notifications, "delete", service)
    try:
        with call.guard():
            hosts.purge_deleted_host(api, cell.uuid, host, providers)
        call.finish()
    except Unavailable as error:
        LOG.warning("Failed to remove host %s from Placement; will retry: %s", host, error.text)
    hosts.notify_scheduler(api, [host])


def _check_unused(api: ApiContext, cell: Cell, host: str) -> None:
    with cell.database.read() as connection:
        if host_workload.find_hosts_with_servers(connection, [host]):
            raise ServiceInUse(host=host, what="servers")
    cells = search_cells(api, lambda connection: host_workload.has_active_migration(connection, host))
    if any(moving for _, moving in cells):
        raise ServiceInUse(host=host, what="migrations in progress")
