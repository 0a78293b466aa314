"""Helpers that build a scheduler, call select_destinations and return the selected hosts."""

from __future__ import annotations

from typing import Any

from kilonova.bus.calls import Destinations, SelectDestinations
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import SchedulerSettings
from tests.scheduler.fake_cloud import Cloud

CONTEXT = Context(overwrite=False)


def scheduler(cloud: Cloud, **options: Any) -> Scheduler:
    return Scheduler(cloud, cloud.placement, SchedulerSettings(**options))


def ask(made: Scheduler, spec: RequestSpec, *servers: str, alternates: bool = True, **more: Any) -> Destinations:
    return made.select_destinations(CONTEXT, SelectDestinations(spec, servers or (ids.new_uuid(),), alternates, **more))


def hosts(found: Destinations) -> list[list[str]]:
    return [[row.host for row in rows] for rows in found.selections]
