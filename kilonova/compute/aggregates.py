"""Host aggregates, and the availability zones that they define.

A host is in one zone at most, and a host with servers cannot change its zone. Membership is mirrored to Placement,
whose aggregates have the same UUIDs, and the scheduler is notified of changes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from kilonova.cells.cell_databases import API
from kilonova.clients.placement import ProviderConflict, ProviderNotFound
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import JournaledCall, hold
from kilonova.compute.notifications import resources
from kilonova.core import clock, ids
from kilonova.core.context import service_context
from kilonova.core.errors import Conflict, Invalid, KilonovaError, NotFound, Unavailable
from kilonova.db.queries import aggregates
from kilonova.db.queries.aggregates import ZONE
from kilonova.db.queries.aggregates import Aggregate as Aggregate  # for handlers of the API too
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.connection import Connection
from kilonova.sql.upsert import is_duplicate

LOG = logging.getLogger(__name__)


class AggregateNotFound(NotFound):
    """The aggregate does not exist."""

    code, message = "aggregate_not_found", "Aggregate {aggregate} could not be found."


class AggregateIdInvalid(Invalid):
    """The aggregate id in the path is not a number."""

    code, message = "aggregate_id_invalid", "Invalid aggregate id {value!r}: it must be a whole number."


class AggregateExists(Conflict):
    """An aggregate with this name already exists."""

    code, message = "aggregate_exists", "Aggregate {name} already exists."


class AggregateHasHosts(Invalid):
    """The aggregate cannot be deleted because it still has hosts."""

    code, message = "aggregate_has_hosts", "Cannot delete aggregate {aggregate}: it has hosts ({hosts})."


class HostInAggregate(Conflict):
    """The host is in the aggregate already."""

    code, message = "host_in_aggregate", "Aggregate {aggregate} already has host {host}."


class HostNotInAggregate(NotFound):
    """The host is not in the aggregate."""

    code, message = "host_not_in_aggregate", "Aggregate {aggregate} has no host {host}."


class ZoneConflict(Conflict):
    """The change would put a host in two zones, or move servers to another zone."""

    code, message = "zone_conflict", "Cannot {what}: {why}."


class ZoneNameInvalid(Invalid):
    """The availability zone name is empty."""

    code, message = "zone_empty", "Aggregate {aggregate} does not support an empty availability zone."


def list_all(api: ApiContext) -> list[Aggregate]:
    """Return all aggregates, oldest first."""
    return aggregates.list_all(api.cells.api)


def parse_id(text: str) -> int:
    """Parse the aggregate id from a URL path.

    Raises AggregateIdInvalid if it is not an integer, and AggregateNotFound if it is out of range.
    """
    aggregate_id = ids.parse_row_id(text)
    if aggregate_id is None:
        raise AggregateIdInvalid(value=text)
    if aggregate_id < 0:
        raise AggregateNotFound(aggregate=text)
    return aggregate_id


def find(api: ApiContext, aggregate_id: int) -> Aggregate:
    """Return the aggregate with this id. Raises AggregateNotFound."""
    aggregate = aggregates.get(api.cells.api, aggregate_id)
    if aggregate is None:
        raise AggregateNotFound(aggregate=aggregate_id)
    return aggregate


def create(api: ApiContext, name: str, zone: str | None) -> Aggregate:
    """Create an aggregate, which is an availability zone if `zone` is given. Raises AggregateExists."""
    new = Aggregate(0, ids.new_uuid(), name, (), {} if zone is None else {ZONE: zone}, clock.utcnow(), None)
    return _notify_around(api, "create", new, lambda: find(api, _insert(api, new)))


def _insert(api: ApiContext, new: Aggregate) -> int:
    try:
        with api.cells.api.write() as connection:
            aggregate_id = aggregates.insert(connection, new.uuid, new.name)
            if new.metadata:
                aggregates.set_metadata(connection, aggregate_id, new.metadata)
    except Exception as error:
        if not is_duplicate(error):
            raise
        raise AggregateExists(name=new.name) from None
    return aggregate_id


def _notify_around(api: ApiContext, event: str, before: Aggregate, change: Callable[[], Aggregate]) -> Aggregate:
    """Make a change between the notifications of its start and its end. change: returns the changed aggregate."""
    resources.send_aggregate(api, f"{event}.start", before)
    with resources.report_errors(api):
        after = change()
    resources.send_aggregate(api, f"{event}.end", after)
    return after


def update(api: ApiContext, aggregate: Aggregate, name: str | None, changes: Mapping[str, str | None]) -> Aggregate:
    """Rename an aggregate and change its metadata. Raises AggregateExists, ZoneNameInvalid and ZoneConflict."""
    with resources.report_errors(api):
        changed = _update(api, aggregate, name, changes)
    renamed = replace(aggregate, name=changed.name)
    for event, is_changed, after in (("update_prop", name is not None, renamed), ("update_metadata", changes, changed)):
        if is_changed:
            resources.send_aggregate(api, f"{event}.start", renamed)
            resources.send_aggregate(api, f"{event}.end", after)
    return changed


def _update(api: ApiContext, aggregate: Aggregate, name: str | None, changes: Mapping[str, str | None]) -> Aggregate:
    zone, what = changes.get(ZONE), f"update aggregate {aggregate.name}"
    if ZONE in changes:
        if not zone:
            raise ZoneNameInvalid(aggregate=aggregate.name)
        check_servers_keep_zone(api, aggregate, zone, aggregate.hosts, what)
    try:
        with api.cells.api.write() as connection:
            current = _lock_aggregate(connection, aggregate.id)
            if zone:
                _check_one_zone(connection, current, zone, current.hosts, what)
            if name is not None and name != current.name:
                aggregates.rename(connection, aggregate.id, name)
            aggregates.set_metadata(connection, aggregate.id, changes)
    except Exception as error:
        if not is_duplicate(error):
            raise
        raise AggregateExists(name=name) from None
    hosts.notify_scheduler(api, aggregate.hosts)
    return find(api, aggregate.id)


def delete(api: ApiContext, aggregate: Aggregate) -> None:
    """Delete an aggregate. Raises AggregateHasHosts."""

    def remove() -> Aggregate:
        with api.cells.api.write() as connection:
            if not aggregates.delete(connection, aggregate.id):
                raise AggregateHasHosts(aggregate=aggregate.name, hosts=", ".join(aggregate.hosts))
        return aggregate

    _notify_around(api, "delete", aggregate, remove)


def add_host(api: ApiContext, aggregate_id: int, host: str) -> Aggregate:
    """Add a host to an aggregate.

    Raises HostNotFound (checked first), AggregateNotFound, HostInAggregate and ZoneConflict.
    """
    with resources.report_errors(api):
        node = hosts.get_node(api, host)
        aggregate = find(api, aggregate_id)
    provider = None if node is None else node.uuid
    return _notify_around(api, "add_host", aggregate, lambda: _add_host(api, aggregate, host, provider))


def _add_host(api: ApiContext, aggregate: Aggregate, host: str, provider: str | None) -> Aggregate:
    if host in aggregate.hosts:
        raise HostInAggregate(aggregate=aggregate.name, host=host)
    what = f"add host {host} to aggregate {aggregate.name}"
    if aggregate.zone is not None:
        check_servers_keep_zone(api, aggregate, aggregate.zone, [host], what)
    try:
        with api.cells.api.write() as connection:
            current = _lock_aggregate(connection, aggregate.id)
            if current.zone is not None:
                _check_one_zone(connection, current, current.zone, [host], what)
            aggregates.add_host(connection, aggregate.id, host)
            mirroring = None if provider is None else _journal_mirroring(connection, api, provider, host)
    except Exception as error:
        if not is_duplicate(error):
            raise
        raise HostInAggregate(aggregate=aggregate.name, host=host) from None
    hosts.notify_scheduler(api, [host])
    if mirroring is not None:
        _add_in_placement(api, mirroring, aggregate, host)
    return find(api, aggregate.id)


def _journal_mirroring(connection: Connection, api: ApiContext, provider: str, host: str) -> JournaledCall:
    """Record a `mirror_aggregates` workflow, which updates Placement's aggregates if this request fails to."""
    ctx = service_context(overwrite=False)
    workflow = NewWorkflow(
        ids.new_uuid(), "mirror_aggregates", provider, hosts.MirrorAggregates(host), ctx.to_message()
    )
    return hold(connection, api, ctx, API, workflow)


def _add_in_placement(api: ApiContext, call: JournaledCall, aggregate: Aggregate, host: str) -> None:
    """Mirror the new membership to Placement. The host stays in the aggregate even if that fails."""
    try:
        with call.guard():
            hosts.change_aggregates(api, call.workflow.subject, lambda current_uuids: current_uuids | {aggregate.uuid})
        call.finish()
    except Unavailable as error:
        LOG.warning(
            "Host %s is in aggregate %s and will be added to it in Placement later: %s",
            host,
            aggregate.name,
            error.text,
        )
    except KilonovaError as error:
        LOG.warning(
            "Host %s is in aggregate %s, but not in Placement (%s): run `kilonova aggregates sync`",
            host,
            aggregate.name,
            error.text,
        )


def remove_host(api: ApiContext, aggregate_id: int, host: str) -> Aggregate:
    """Remove a host from an aggregate. Raises AggregateNotFound, HostNotInAggregate, HostNotFound and ZoneConflict."""
    aggregate = find(api, aggregate_id)
    with resources.report_errors(api):
        if host not in aggregate.hosts:
            raise HostNotInAggregate(aggregate=aggregate.name, host=host)
        if aggregate.zone is not None:
            what = f"remove host {host} from aggregate {aggregate.name}"
            check_servers_keep_zone(api, aggregate, None, [host], what)
    return drop_host(api, aggregate, host)


def drop_host(api: ApiContext, aggregate: Aggregate, host: str) -> Aggregate:
    """Remove a host from an aggregate without checking whether its servers would change zone.

    Placement is updated first. Raises HostNotFound, HostNotInAggregate and ZoneConflict.
    """
    return _notify_around(api, "remove_host", aggregate, lambda: _drop_host(api, aggregate, host))


def _drop_host(api: ApiContext, aggregate: Aggregate, host: str) -> Aggregate:
    node = hosts.get_node(api, host)

    def drop(connection: Connection) -> None:
        if not aggregates.remove_host(connection, aggregate.id, host):
            raise HostNotInAggregate(aggregate=aggregate.name, host=host)

    if node is None:
        with api.cells.api.write() as connection:
            drop(connection)
    else:
        with api.cells.api.write() as connection:
            call = _journal_mirroring(connection, api, node.uuid, host)
        with call.guard():
            _remove_in_placement(api, node.uuid, aggregate, host)
        call.finish(drop)
    hosts.notify_scheduler(api, [host])
    return aggregates.get(api.cells.api, aggregate.id) or replace(aggregate, hosts=())  # deleted meanwhile


def _remove_in_placement(api: ApiContext, provider: str, aggregate: Aggregate, host: str) -> None:
    try:
        hosts.change_aggregates(api, provider, lambda current_uuids: current_uuids - {aggregate.uuid})
    except ProviderNotFound:
        LOG.warning("Host %s is removed from aggregate %s but has no provider in Placement", host, aggregate.name)
    except ProviderConflict as error:
        raise ZoneConflict(
            what=f"remove host {host} from aggregate {aggregate.name}", why=error.text.rstrip(".")
        ) from None


def list_for_host(api: ApiContext, host: str) -> list[Aggregate]:
    """Return the aggregates that a host is in."""
    return [find(api, aggregate_id) for aggregate_id in aggregates.list_ids_for_host(api.cells.api, host)]


# -- checks: a host is in one zone, and a host with servers does not change its zone


def _lock_aggregate(connection: Connection, aggregate_id: int) -> Aggregate:
    aggregate = aggregates.read_for_update(connection, aggregate_id)
    if aggregate is None:
        raise AggregateNotFound(aggregate=aggregate_id)
    return aggregate


def _check_one_zone(connection: Connection, aggregate: Aggregate, zone: str, members: Sequence[str], what: str) -> None:
    """Raise ZoneConflict when another aggregate puts one of the hosts in another zone."""
    aggregates.lock_hosts(connection, members)
    for host, other_zone in sorted(
        aggregates.get_zones_from_other_aggregates(connection, members, aggregate.id).items()
    ):
        if other_zone != zone:
            raise ZoneConflict(what=what, why=f"host {host} is in availability zone {other_zone}")


def check_servers_keep_zone(
    api: ApiContext, aggregate: Aggregate, zone: str | None, members: Sequence[str], what: str
) -> None:
    """Raise ZoneConflict if a host with servers would change its availability zone.

    zone: the aggregate's new zone, or None if it will have no zone.
    """
    default = api.settings.default_availability_zone
    with api.cells.api.read() as connection:
        other_zones = aggregates.get_zones_from_other_aggregates(connection, members, aggregate.id)
    old_zones = {
        host: other_zones.get(host) or (aggregate.zone if host in aggregate.hosts else None) or default
        for host in members
    }
    new_zones = {host: zone or other_zones.get(host) or default for host in members}
    for host in sorted(
        hosts.filter_with_servers(api, [host for host in members if old_zones[host] != new_zones[host]])
    ):
        raise ZoneConflict(what=what, why=f"host {host} has servers, which would be in another availability zone")
