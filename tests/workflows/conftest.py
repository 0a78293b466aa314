"""Fixtures that provide test clouds for the workflow tests."""

from __future__ import annotations

import random
import shutil
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from kilonova.core import ids
from tests.support.seeds import RANDOM
from tests.workflows.cloud import Cloud, new_cloud
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.scenarios import volume
from tests.workflows.temp_folders import create_fast_temp_folder


@pytest.fixture
def clouds() -> Iterator[Callable[..., Cloud]]:
    """Make a cloud with options of its own; closed at the end. Its ids and jitter are the same in every run."""
    seed = random.randrange(10**9) if RANDOM else 0
    print(f"ids.seed({seed})")
    ids.seed(seed)
    made: list[Cloud] = []
    folder = create_fast_temp_folder()

    def make(**options: Any) -> Cloud:
        made.append(new_cloud(folder / f"cloud-{len(made)}", **options))
        return made[-1]

    yield make
    for cloud in reversed(made):
        cloud.close()
    ids.seed(None)
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def cloud(clouds: Callable[..., Cloud]) -> Cloud:
    """Four hypervisors, the usual settings."""
    return clouds()


@pytest.fixture(scope="module")
def runner() -> Iterator[ScenarioRunner]:
    """One cloud shared by all scenarios. Interfaces are not plugged until the network service reports it."""
    folder = create_fast_temp_folder()
    cloud = new_cloud(folder / "cloud", slow_plug=True)
    yield ScenarioRunner(cloud)
    cloud.close()
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def disk(cloud: Cloud) -> str:
    made = volume(cloud)
    cloud.own_volumes = frozenset((made,))
    return made
