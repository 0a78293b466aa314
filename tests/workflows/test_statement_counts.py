"""How many SQL statements and commits each way of starting a workflow costs.

The numbers may only fall, unless a new feature needs a statement of its own.

They include the request, the workflows that it starts, and what the other embedded services do for these. They leave
out the conductors' periodic tasks.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import pytest

from kilonova.core import ids, states
from tests.sql_statements import recorded
from tests.workflows.checkpoint import restore
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.scenarios import boot
from tests.workflows.workflow_scenarios import SCENARIOS, Scenario

PLAIN: Final = Scenario(
    "a server with a port", states.ACTIVE, start=lambda cloud, _: boot(cloud)[0], prepare=lambda _: ""
)
"""`create` has a volume, a user's port and a server group, too, and fails on the first host."""

MAX_COUNTS: Final = {
    "a server with a port": (111, 15),
    "create": (327, 48),
    "create without a host": (61, 6),
    "build_with_accelerators": (102, 16),
    "delete": (69, 13),
    "delete without a host": (35, 8),
    "os-stop": (22, 4),
    "os-start": (34, 5),
    "power-update-off": (23, 4),
    "power-update-on": (35, 5),
    "reboot-soft": (22, 4),
    "reboot-hard": (35, 5),
    "pause": (21, 4),
    "unpause": (21, 4),
    "suspend": (23, 4),
    "resume": (22, 4),
    "rescue": (39, 5),
    "unrescue": (34, 5),
    "rebuild": (76, 6),
    "rebuild a stopped server": (76, 7),
    "rebuild-volume": (144, 19),
    "createImage": (43, 10),
    "createImage-volumes": (38, 8),
    "createBackup": (48, 12),
    "changePassword": (23, 5),
    "os-migrateLive": (218, 32),
    "move_batch": (172, 23),
    "trigger_crash_dump": (16, 3),
    "attach-volume": (49, 9),
    "detach-volume": (48, 7),
    "extend-volume": (25, 4),
    "swap-volume": (82, 12),
    "assisted_snapshot": (12, 4),
    "attach-interface": (38, 6),
    "attach a port": (59, 8),
    "attach a port with bandwidth": (83, 8),
    "detach a port with bandwidth": (70, 9),
    "detach-interface": (43, 8),
    "detach a port": (38, 7),
    "attach-share": (27, 4),
    "detach-share": (29, 5),
    "start with a share": (36, 6),
    "stop with a share": (24, 5),
    "soft-delete": (28, 6),
    "restore": (44, 7),
    "delete what could be restored": (67, 13),
    "shelve": (50, 11),
    "shelve a server on a volume": (107, 17),
    "shelveOffload": (82, 13),
    "unshelve-on-host": (42, 8),
    "unshelve": (153, 22),
    "resize": (207, 24),
    "confirmResize": (41, 5),
    "revertResize": (157, 20),
    "resize on its host": (144, 18),
    "revert on its host": (97, 14),
    "migrate": (264, 35),
    "confirm-after-reset": (37, 4),
    "evacuate": (205, 24),
    "change-cell": (73, 10),
    "delete_volumes": (83, 14),
    "mirror_aggregates": (35, 6),
    "forget_host": (29, 6),
    "follow_caching": (11, 4),
}
"""(statements, commits) of each scenario. Write the new numbers here when they have fallen."""


@pytest.mark.parametrize("scenario", [PLAIN, *SCENARIOS], ids=lambda scenario: scenario.name)
def test_a_scenario_costs_no_more_statements_than_before(walk: ScenarioRunner, scenario: Scenario) -> None:
    verbs = [verb for text in _statements(walk, scenario) for verb in text.split()[:1]]
    commits = verbs.count("COMMIT")
    assert (len(verbs) - commits, commits) == MAX_COUNTS[scenario.name], "see MAX_COUNTS"


def _statements(walk: ScenarioRunner, scenario: Scenario) -> list[str]:
    checkpoint, server = walk.begin(scenario)
    cloud = walk.cloud
    restore(cloud, checkpoint)
    texts: list[str] = []

    @contextmanager
    def counted() -> Iterator[None]:
        with recorded(*cloud.files.values()) as made:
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
    return texts
