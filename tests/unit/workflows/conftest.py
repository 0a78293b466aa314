from __future__ import annotations

from collections.abc import Iterator

import pytest

from kilonova.sql.engine import Database
from tests.unit.workflows.engine_harness import EngineHarness
from tests.workflows.harness import jumping_clock


@pytest.fixture
def lab(cell: Database) -> Iterator[EngineHarness]:
    with jumping_clock() as jumping:
        made = EngineHarness(cell, jumping)
        yield made
