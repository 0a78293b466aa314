from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.bus.in_process import LocalBus
from tests.unit.agent.fakes import InlineExecutor, Placement
from tests.unit.agent.one_cell import Cloud


@pytest.fixture
def placement() -> Placement:
    return Placement()


@pytest.fixture
def bus() -> Iterator[LocalBus]:
    made = LocalBus(InlineExecutor())
    yield made
    made.close()


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "agent"


@pytest.fixture
def cloud(directory: Path, bus: LocalBus, placement: Placement) -> Iterator[Cloud]:
    made = Cloud(directory, bus, placement)
    made.conduct()
    with made.drivers:
        yield made
