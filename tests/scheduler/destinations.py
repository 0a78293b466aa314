"""Helpers that build a scheduler, call select_destinations and return the selected hosts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kilonova.bus.calls import Destinations, SelectDestinations
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.scheduling.errors import NoValidHost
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


@contextmanager
def no_valid_host(explanation: str) -> Iterator[None]:
    """Assert that the block raises NoValidHost with the generic message and a summary matching the pattern."""
    with pytest.raises(NoValidHost, match=r"^No valid host was found\. There are not enough hosts available\. ") as got:
        yield
    assert re.search(explanation, got.value.details["explanation"]), got.value.details
