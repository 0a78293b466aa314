"""A hundred servers are resized, migrated and shelved at once on 20 hosts, while some of the hosts go down."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.chaos.all_in_one import one_process
from tests.deploy.users_and_invariants import OFFLOADED, DeploymentUsers, wait_until_consistent
from tests.scenario.move_helpers import HOST
from tests.support.resources import create
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

MOVES: tuple[tuple[dict[str, Any], str, str], ...] = (
    ({"resize": {"flavorRef": "1"}}, "VERIFY_RESIZE", "confirmResize"),
    ({"resize": {"flavorRef": "1"}}, "VERIFY_RESIZE", "revertResize"),
    ({"migrate": None}, "VERIFY_RESIZE", "confirmResize"),
    ({"shelve": None}, OFFLOADED, "unshelve"),
)
"""A request, the status that it leads to, and the action that makes the server ACTIVE again."""


def test_all_moves_end_as_requested_unless_a_host_went_down(tmp_path: Path) -> None:
    with one_process(tmp_path, hosts=20) as made, ThreadPoolExecutor(8) as pool:
        users = DeploymentUsers(made)
        users.settle_in(20)
        create(users.demo, min_count=100)
        wait_until(lambda: [row["status"] for row in users.servers()] == ["ACTIVE"] * 100, 300)
        before = {row["id"]: row[HOST] for row in users.servers()}
        moves = {server: MOVES[number % len(MOVES)] for number, server in enumerate(before)}
        failing = users.admin.get("/os-services?binary=nova-compute")["services"][:3]
        down = {service["host"] for service in failing}

        answers = [pool.submit(_ask, users, server, move[0]) for server, move in moves.items()]
        for number, service in enumerate(failing, 1):
            answers[number * 20].result()
            users.admin.ok("PUT", f"/os-services/{service['id']}", {"forced_down": True})
        assert {answer.result() for answer in answers} <= {202, 409}
        moved = [row["id"] for row in _counted_exactly(users) if row["status"] == moves[row["id"]][1]]
        assert {before[server] for server in before if server not in moved} <= down

        for service in failing:
            users.admin.ok("PUT", f"/os-services/{service['id']}", {"forced_down": False})
        assert set(pool.map(lambda server: _ask(users, server, {moves[server][2]: None}), moved)) == {202, 204}
        for row in _counted_exactly(users):
            grown = row["id"] in moved and moves[row["id"]] is MOVES[0]
            assert (row["status"], row["flavor"]["ram"]) == ("ACTIVE", 512 if grown else 192)


def _ask(users: DeploymentUsers, server: str, body: dict[str, Any]) -> int:
    return users.admin.status("POST", f"/servers/{server}/action", body)


def _counted_exactly(users: DeploymentUsers) -> list[dict[str, Any]]:
    """The servers, once allocations, guests, ports and the quota usage are exactly what they need."""
    wait_until(lambda: not users.unfinished(), 400)
    wait_until_consistent(users)
    rows, used = users.servers(), users.demo.get("/limits")["limits"]["absolute"]
    assert (used["totalInstancesUsed"], used["totalRAMUsed"]) == (100, sum(row["flavor"]["ram"] for row in rows))
    return rows
