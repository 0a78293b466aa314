"""Half the hosts of a cloud are drained one after the other, while its process is killed again and again."""

from __future__ import annotations

import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.chaos.all_in_one import one_process
from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies
from tests.support.resources import act, create
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

HOST = "OS-EXT-SRV-ATTR:host"
DRAINED = [f"sim-{number:04}" for number in range(1, 21)]


def test_twenty_of_forty_hosts_are_drained_under_ten_kills(tmp_path: Path) -> None:
    with one_process(tmp_path, hosts=40) as made:
        users, process = DeploymentUsers(made), made.processes["cloud"]
        users.settle_in(40)
        admin = users.admin.at("2.74")
        create(users.demo, min_count=60)
        wait_until(lambda: [row["status"] for row in users.servers()] == ["ACTIVE"] * 60, 120)
        for row in users.servers()[::5]:
            act(users.demo, row["id"], "os-stop", until="SHUTOFF")
        before = {row["id"]: row["status"] for row in users.servers()}

        def ended(path: str) -> Any:
            batch = admin.get(path, service="/scheduler")["batch"]
            return batch["status"] != "running" and batch

        moves = 0
        for number, host in enumerate(DRAINED):
            path = f"/hosts/{host}/batch"
            admin.ok("POST", path, {"batch": {"kind": "drain"}}, status=202, service="/scheduler")
            if number % 2:
                time.sleep(number * 0.008)  # at another point of the moves each time
                process.kill()
                process.start()
                process.says("ready")
            batch = wait_until(partial(ended, path), 120)
            assert (batch["status"], {one["status"] for one in batch["servers"]} - {"moved"}) == ("done", set()), batch
            moves += len(batch["servers"])
        after = admin.get("/servers/detail?all_tenants=1")["servers"]
        assert {row["id"]: row["status"] for row in after} == before
        assert {row[HOST] for row in after}.isdisjoint(DRAINED)
        assert len(admin.get("/os-migrations")["migrations"]) == moves >= 20
        assert find_inconsistencies(users, set()) == {}
