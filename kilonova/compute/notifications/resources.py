"""The notifications about aggregates, flavors, key pairs, server groups and services, which are all versioned."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from kilonova.bus.notification_payloads import ErrorFault, build_exception_payload, build_flavor_payload
from kilonova.bus.notifications import Notifications, Payload, wrap_versioned
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, context, json
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.db.queries import flavors, server_groups, services
from kilonova.db.queries.aggregates import Aggregate
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service
from kilonova.sql.engine import Database

_SERVICE_FIELDS: Final = (
    "host", "binary", "topic", "report_count", "disabled", "disabled_reason", "forced_down", "version", "uuid",
)  # fmt: skip
_KEYPAIR_FIELDS: Final = ("user_id", "name", "type", "public_key", "fingerprint")


def send(api: ApiContext, event: str, payload: Payload, *, error: bool = False) -> None:
    """Queue a versioned notification from the API, in the context of the current request."""
    publisher = f"nova-api:{api.settings.host}"
    api.notifications.send(event, payload, publisher, versioned=True, ctx=context.current(), error=error)


@contextmanager
def report_errors(api: ApiContext) -> Iterator[None]:
    """Send `compute.exception` if the block raises a KilonovaError."""
    try:
        yield
    except KilonovaError as error:
        send(api, "compute.exception", partial(build_exception_payload, ErrorFault.of(error)), error=True)
        raise


def send_aggregate(api: ApiContext, event: str, aggregate: Aggregate) -> None:
    """Send `aggregate.<event>`, such as `add_host.start`."""
    send(api, f"aggregate.{event}", partial(build_aggregate_payload, aggregate))


def build_aggregate_payload(aggregate: Aggregate) -> dict[str, Any]:
    """Return an aggregate as an `AggregatePayload`. One with the id 0 is about to be created."""
    is_stored = bool(aggregate.id)
    fields = {
        "id": aggregate.id or None,
        "uuid": aggregate.uuid,
        "name": aggregate.name,
        "hosts": list(aggregate.hosts) if is_stored else None,
        "metadata": dict(aggregate.metadata) if is_stored or aggregate.metadata else None,
    }
    return wrap_versioned("AggregatePayload", "1.1", fields)


def send_flavor(api: ApiContext, event: str, flavor: FlavorSpec) -> None:
    """Send `flavor.<event>`. Except for `delete`, the flavor is read again, with the projects that may use it."""
    if not api.notifications.is_enabled(versioned=True):
        return
    projects = None
    if event != "delete":
        flavor = flavors.get(api.cells.api, flavor.flavorid) or flavor
        projects = flavors.list_projects(api.cells.api, flavor.id)
    send(api, f"flavor.{event}", partial(build_flavor_payload, flavor, projects))


def send_keypair(api: ApiContext, event: str, keypair: Mapping[str, Any]) -> None:
    """Send `keypair.<event>`. keypair: its columns, as far as they are known. A private key is never included."""
    fields = {name: keypair.get(name) for name in _KEYPAIR_FIELDS}
    send(api, f"keypair.{event}", partial(wrap_versioned, "KeypairPayload", "1.0", fields))


def prepare_group(api: ApiContext, event: str, uuid: str) -> Callable[[], None]:
    """Read a server group now, and return a function that sends `server_group.<event>` about it."""
    row = server_groups.get(api.cells.api, uuid) if api.notifications.is_enabled(versioned=True) else None
    if row is None:
        return lambda: None
    fields = {name: getattr(row, name) for name in ("uuid", "name", "user_id", "project_id", "policy")} | {
        "policies": [row.policy],
        "rules": {name: str(value) for name, value in json.loads(row.rules).items()},
        "members": list(server_groups.list_members(api.cells.api, row.id)),
        "hosts": None,
    }
    return partial(send, api, f"server_group.{event}", partial(wrap_versioned, "ServerGroupPayload", "1.1", fields))


def send_service(notifications: Notifications, event: str, service: Service) -> None:
    """Send `service.<event>`, whose publisher is the service itself."""

    def build() -> dict[str, Any]:
        fields = {name: getattr(service, name) for name in _SERVICE_FIELDS}
        more = {"availability_zone": None, "last_seen_up": clock.iso_z(service.last_seen_up)}
        return wrap_versioned("ServiceStatusPayload", "1.1", fields | more)

    publisher = f"{service.binary}:{service.host}"
    notifications.send(f"service.{event}", build, publisher, versioned=True, ctx=context.current())


def send_compute_services(notifications: Notifications, event: str, cell: Database, hosts: Sequence[str]) -> None:
    """Send `service.<event>` for the compute services of these hosts, as they are stored now."""
    if hosts and notifications.is_enabled(versioned=True):
        with cell.read() as connection:
            found = [
                service for host in hosts for service in services.list_services(connection, host=host, binary=COMPUTE)
            ]
        for service in found:
            send_service(notifications, event, service)
