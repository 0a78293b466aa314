"""Checks that the services of both sides run and are configured for a shared cloud."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final

from kilonova.cells.cell_databases import Cell
from kilonova.clients.auth import build_endpoint_lookup
from kilonova.clients.rest import TransportError
from kilonova.core import clock, liveness
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import services
from kilonova.takeover import obstacle_kinds as kinds
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.nova_api import PROBE
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import is_current
from kilonova.wiring.service_users import ServiceUsers

NO_QUOTAS: Final = "nova.quota.NoopQuotaDriver"
_MAX_LAG_SECONDS: Final = 30
_START: Final = "Start it, or read its log."


def check_front(sides: Sides) -> Iterator[Obstacle]:
    """Yield an obstacle unless Kilonova's API follows Nova, and has the catalog's address if that can be reached."""
    lease, now = state.get_lease(sides.cells.api, state.FOLLOWER), clock.utcnow()
    if lease.expires_at < now:
        yield kinds.HOST.of("Kilonova's API", "No process of it with [takeover] nova_api_url runs.", _START)
    elif (lag := (now - datetime.fromisoformat(lease.saved["copied_at"])).total_seconds()) > _MAX_LAG_SECONDS:
        yield kinds.HOST.of("Kilonova's API", f"Its copy of Nova's side is {lag:.0f} seconds old.", "Read its log.")
    users = ServiceUsers(sides.conf)
    try:
        url = build_endpoint_lookup(users.get_tokens(), ("compute",), region=sides.conf.placement.region_name)()
        status = users.create_transport("keystone").send("GET", url, {PROBE: "true"}, None)[0]
    except (KilonovaError, TransportError):
        return
    if status != 204 and status < 500:
        yield kinds.HOST.of(
            f"endpoint {url}", "It is not Kilonova's front.", "Put Kilonova's API in the place of Nova's."
        )


def check_kilonova(sides: Sides, cells: list[Cell]) -> Iterator[Obstacle]:
    """Yield an obstacle unless a scheduler runs, and a conductor of each of some cells."""
    running = set()
    for cell in sides.cells.list_all():
        with cell.database.read() as connection:
            rows = services.list_services(connection)
        running |= {(row.topic, cell.uuid) for row in rows if row.is_up(clock.utcnow(), _get_down_time(sides.conf))}
    if all(topic != "scheduler" for topic, _ in running):
        yield kinds.HOST.of("Kilonova's scheduler", "It does not run.", _START)
    for cell in (cell for cell in cells if ("conductor", cell.uuid) not in running):
        yield kinds.HOST.of(f"Kilonova's conductor of {cell.name}", "It does not run.", _START)


def check_nova(sides: Sides, cells: list[Cell]) -> Iterator[Obstacle]:
    """Yield an obstacle unless Nova's API responds, and its conductor of each of some cells runs."""
    try:
        sides.nova.call("GET", "/flavors?limit=1")
    except KilonovaError as error:
        remedy = "Start it, or correct [takeover] nova_api_url."
        yield kinds.HOST.of(f"Nova's API at {sides.nova.url}", error.text, remedy)
    for cell in cells:
        with sides.open_cell(cell) as (_, original):
            rows = filter(is_current, original.database.read("services", "topic", ["conductor"]))
        times = (row["last_seen_up"] or row["created_at"] for row in rows)
        if not any(liveness.is_up(time, clock.utcnow(), _get_down_time(sides.nova_conf)) for time in times):
            yield kinds.HOST.of(f"Nova's conductor of {original.name}", "It does not run.", _START)


def check_options(sides: Sides) -> Iterator[Obstacle]:
    """Yield the options with which Nova cannot run beside hosts of Kilonova. Raises the errors of Nova's API."""
    limit = sides.nova.call("GET", "/os-quota-class-sets/default")["quota_class_set"]["instances"]
    if sides.nova_conf.quota.driver != NO_QUOTAS or limit != -1:
        problem = "Nova enforces quotas, and would count the servers that Kilonova has deleted."
        remedy = f"Set [quota] driver = {NO_QUOTAS} for Nova's APIs and conductors, and restart them."
        yield kinds.OPTION.of("option [quota] driver", problem, remedy)
    if "ComputeFilter" not in sides.nova_conf.filter_scheduler.enabled_filters:
        problem = "Nova's scheduler would choose Kilonova's hosts, although they are disabled and down for it."
        yield kinds.OPTION.of("option [filter_scheduler] enabled_filters", problem, "Add ComputeFilter for Nova.")


def check_all(sides: Sides, cells: list[Cell]) -> list[Obstacle]:
    """Return what stands in the way of handing over a host of some cells. Raises the errors of the databases."""
    of_nova = list(check_nova(sides, cells))
    return [*check_front(sides), *check_kilonova(sides, cells), *(of_nova or check_options(sides))]


def list_warnings(sides: Sides) -> list[str]:
    """Return what may be intended, and is usually a mistake."""
    is_off = sides.conf.quota.driver == NO_QUOTAS
    return [f"No side enforces quotas, because Kilonova's [quota] driver is {NO_QUOTAS}."] if is_off else []


def _get_down_time(conf: Any) -> float:
    return liveness.get_down_time(conf.report_interval, conf.service_down_time)
