"""How many SQL statements, commits and messages each way of starting a workflow costs.

The numbers may only fall, unless a new feature needs a statement of its own.

They include the request, the workflows that it starts, and what the other embedded services do for these. They leave
out the conductors' periodic tasks.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from unittest import mock

import pytest

from kilonova.bus import codec
from kilonova.core import ids, states
from tests.sql_statements import count_compiled, recorded
from tests.workflows.checkpoint import restore
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.scenarios import boot
from tests.workflows.workflow_scenarios import SCENARIOS, Scenario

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

MAX_COUNTS: Final = {
    "a server without a port": (70, 10, 4),
    "a server with a port": (99, 14, 6),
    "create": (314, 48, 10),
    "create without a host": (51, 6, 2),
    "build_with_accelerators": (87, 14, 4),
    "delete": (65, 10, 3),
    "delete without a host": (33, 6, 1),
    "os-stop": (20, 3, 3),
    "os-start": (34, 5, 3),
    "power-update-off": (21, 3, 3),
    "power-update-on": (35, 5, 3),
    "reboot-soft": (20, 3, 3),
    "reboot-hard": (35, 5, 3),
    "pause": (19, 3, 3),
    "unpause": (19, 3, 3),
    "suspend": (21, 3, 3),
    "resume": (20, 3, 3),
    "rescue": (39, 5, 3),
    "unrescue": (34, 5, 3),
    "rebuild": (73, 6, 4),
    "rebuild a stopped server": (73, 7, 6),
    "rebuild-volume": (141, 19, 7),
    "createImage": (42, 10, 3),
    "createImage-volumes": (38, 8, 3),
    "createBackup": (47, 12, 3),
    "changePassword": (21, 4, 2),
    "os-migrateLive": (218, 32, 15),
    "move_batch": (172, 23, 17),
    "trigger_crash_dump": (16, 3, 3),
    "attach-volume": (49, 9, 4),
    "detach-volume": (48, 7, 3),
    "extend-volume": (25, 4, 2),
    "swap-volume": (82, 12, 4),
    "assisted_snapshot": (12, 4, 3),
    "attach-interface": (38, 6, 3),
    "attach a port": (59, 8, 3),
    "attach a port with bandwidth": (83, 8, 3),
    "detach a port with bandwidth": (70, 9, 3),
    "detach-interface": (43, 8, 3),
    "detach a port": (38, 7, 3),
    "attach-share": (27, 4, 2),
    "detach-share": (29, 5, 3),
    "start with a share": (36, 6, 3),
    "stop with a share": (22, 4, 3),
    "soft-delete": (25, 5, 3),
    "restore": (42, 7, 3),
    "delete what could be restored": (63, 10, 3),
    "shelve": (50, 11, 5),
    "shelve a server on a volume": (107, 17, 6),
    "shelveOffload": (82, 13, 3),
    "unshelve-on-host": (43, 8, 3),
    "unshelve": (153, 22, 7),
    "resize": (204, 24, 9),
    "confirmResize": (41, 5, 3),
    "revertResize": (155, 20, 10),
    "resize on its host": (141, 18, 8),
    "revert on its host": (95, 14, 9),
    "migrate": (264, 35, 14),
    "confirm-after-reset": (37, 4, 3),
    "evacuate": (205, 24, 9),
    "recover": (177, 18, 10),
    "change-cell": (73, 10, 1),
    "delete_volumes": (77, 14, 2),
    "mirror_aggregates": (35, 6, 2),
    "forget_host": (29, 6, 2),
    "follow_caching": (11, 4, 1),
}
"""(statements, commits, messages) of each scenario. Write the new numbers here when they have fallen."""


@pytest.mark.parametrize("scenario", [BARE, PLAIN, *SCENARIOS], ids=lambda scenario: scenario.name)
def test_a_scenario_costs_no_more_statements_than_before(walk: ScenarioRunner, scenario: Scenario) -> None:
    _run(walk, scenario)
    compiled = count_compiled(*walk.cloud.files.values())
    texts, messages = _run(walk, scenario)
    verbs = [verb for text in texts for verb in text.split()[:1]]
    commits = verbs.count("COMMIT")
    assert (len(verbs) - commits, commits, messages) == MAX_COUNTS[scenario.name], "see MAX_COUNTS"
    assert count_compiled(*walk.cloud.files.values()) == compiled, "the second run has compiled SQL"


def _run(walk: ScenarioRunner, scenario: Scenario) -> tuple[list[str], int]:
    """Run a scenario, and return its statements and the number of its RPC requests."""
    checkpoint, server = walk.begin(scenario)
    cloud = walk.cloud
    restore(cloud, checkpoint)
    texts: list[str] = []
    send = mock.Mock(wraps=codec.encode_request)

    @contextmanager
    def counted() -> Iterator[None]:
        with recorded(*cloud.files.values()) as made, mock.patch.object(codec, "encode_request", send):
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
        pool.run = run_counted  # type: ignore[method-assign]
        cloud.run()
    finally:
        ids.seed(None)
        del pool.run
    return texts, send.call_count
