"""How many SQL statements, commits, messages and requests to other services each way of starting a workflow costs.

The numbers may only fall, unless a new feature needs one of its own.

They include the request, the workflows that it starts, and what the other embedded services do for these. They leave
out the conductors' periodic tasks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from unittest import mock

import pytest

from kilonova.bus import codec
from kilonova.core import ids, states
from tests.sql_statements import count_compiled, recorded
from tests.support.neighbour_requests import count_requests, to_columns
from tests.support.tables import check_counts
from tests.workflows.checkpoint import restore
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.scenarios import boot
from tests.workflows.workflow_scenarios import SCENARIOS, Scenario

pytestmark = pytest.mark.slow(sample=40)
BARE: Final = Scenario(
    "a server without a port",
    states.ACTIVE,
    start=lambda cloud, _: boot(cloud, networks="none")[0],
    prepare=lambda _: "",
)
PLAIN: Final = Scenario(
    "a server with a port", states.ACTIVE, start=lambda cloud, _: boot(cloud)[0], prepare=lambda _: ""
)
"""`create` has a volume, a user's port and a server group, too, and fails on the first host."""
COUNTED: Final = {scenario.name: scenario for scenario in (BARE, PLAIN, *SCENARIOS)}
TABLE: Final = Path(__file__).with_name("statement_counts.txt")


@pytest.mark.parametrize("scenario", COUNTED.values(), ids=COUNTED)
def test_a_scenario_costs_no_more_statements_than_before(runner: ScenarioRunner, scenario: Scenario) -> None:
    _run(runner, scenario)
    compiled = count_compiled(*runner.cloud.files.values())
    texts, messages, requests = _run(runner, scenario)
    verbs = [verb for text in texts for verb in text.split()[:1]]
    commits = verbs.count("COMMIT")
    assert commits > 0, "nothing was recorded"
    check_counts(TABLE, scenario.name, (len(verbs) - commits, commits, messages, *to_columns(requests)), COUNTED)
    assert count_compiled(*runner.cloud.files.values()) == compiled, "the second run has compiled SQL"


def _run(runner: ScenarioRunner, scenario: Scenario) -> tuple[list[str], int, Counter[str]]:
    """Run a scenario, and return its statements, the number of its messages, and its requests by service."""
    checkpoint, server = runner.begin(scenario)
    cloud = runner.cloud
    restore(cloud, checkpoint)
    texts: list[str] = []
    requests: Counter[str] = Counter()
    send = mock.Mock(wraps=codec.encode_request)

    @contextmanager
    def counted() -> Iterator[None]:
        with (
            recorded(*cloud.files.values()) as made,
            mock.patch.object(codec, "encode_request", send),
            count_requests(requests),
        ):
            yield
        texts.extend(made.texts)

    pool = cloud.process.pool
    run = pool.run

    def run_counted(most: int = 100_000) -> bool:
        with counted():
            return run(most)

    ids.seed(1000)  # so that each run takes the same way
    try:
        with counted():
            scenario.request(cloud, server)
        pool.run = run_counted
        cloud.run()
    finally:
        ids.seed(None)
        del pool.run
    return texts, send.call_count, requests
