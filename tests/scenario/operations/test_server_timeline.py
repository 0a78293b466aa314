"""A server's timeline and allowed actions, for administrators and owners, through the API and the command."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any

import pytest

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients
from kilonova.core.errors import Unavailable
from kilonova.db.queries.workflows import journal_history
from kilonova.workflows.steps import ports
from tests.support.cloud import RunningCloud, cloud_fixture
from tests.support.compute_client import BASE, COMPUTE, ComputeClient
from tests.support.resources import act, boot, create, delete, flavor, wait_for_status
from tests.support.waiting import wait_until

SERVICE = "/scheduler"
CONFIG = "[quota]\ninstances = -1\ncores = -1\nram = -1\n[simulated]\nmemory_mb = 4096\nfaults = spawn@1\n"

Command = Callable[[ComputeClient, str], tuple[int, str]]


here = cloud_fixture(each_database=True, config=CONFIG)


@pytest.fixture(scope="module", autouse=True)
def unlucky(here: RunningCloud) -> str:
    """The first server, whose first host fails."""
    return str(boot(here.demo, name="unlucky")["id"])


@pytest.fixture
def command(here: RunningCloud, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Command:
    def run(user: ComputeClient, server: str) -> tuple[int, str]:
        def client(path: str) -> Callable[[object], RestClient]:
            return lambda _: RestClient("compute", BASE + path, here.transport, FixedToken(user.token))

        monkeypatch.setattr(api_clients, "create_scheduler_client", client(SERVICE))
        monkeypatch.setattr(api_clients, "create_compute_client", client(COMPUTE))
        return main(["story", server]), "".join(capsys.readouterr())

    return run


def actions(user: ComputeClient, server: str) -> Any:
    return user.get(f"/servers/{server}/story", service=SERVICE)["story"]["actions"]


def names(action: dict[str, Any], *kinds: str) -> list[str]:
    return [entry["name"] for entry in action["entries"] if entry["kind"] in kinds]


def creation(user: ComputeClient, server: str) -> Any:
    """The first action, once the scheduler has stored its decision."""
    wait_until(lambda: names(actions(user, server)[0], "decision"))
    return actions(user, server)[0]


def test_a_broken_host_is_named_with_the_undo_and_the_next_attempt(here: RunningCloud, unlucky: str) -> None:
    created = creation(here.admin, unlucky)
    build = ["claim", "networking", "block devices", "spawn"]
    undo = [f"undo {name}" for name in reversed(build)]
    expected = ["schedule", "decision", "hand over", *build, *undo, *build, "plug"]
    assert names(created, "step", "undo", "decision") == expected
    first, second = (entry["host"] for entry in created["entries"] if entry["name"] == "spawn")
    assert created["summary"].startswith(f"The step 'spawn' failed on {first}: ")
    assert f"It then succeeded on {second}." in created["summary"]


def test_the_owner_sees_neither_hosts_nor_their_errors(here: RunningCloud, unlucky: str) -> None:
    text = json.dumps(creation(here.demo, unlucky))
    assert "It then succeeded on another host." in text
    assert "sim-" not in text
    assert "ordered" not in text


def test_servers_of_other_projects_are_not_found(here: RunningCloud) -> None:
    foreign = boot(here.admin, networks=[])["id"]
    for part in ("story", "actions"):
        assert here.demo.status("GET", f"/servers/{foreign}/{part}", service=SERVICE) == 404


def test_a_server_without_a_host_has_the_failed_decision(here: RunningCloud) -> None:
    server = create(here.demo, flavorRef=flavor(here.demo, "m1.xlarge"))
    wait_for_status(here.demo, server, "ERROR")
    created = creation(here.demo, server)
    assert created["result"] == "failed"
    assert created["summary"].startswith("No host was found: ")


@pytest.mark.integration
def test_a_step_is_shown_while_it_runs_and_with_each_try(here: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = threading.Event()

    def fail_once(*_arguments: Any, **_keywords: Any) -> None:
        seen.wait(30)
        monkeypatch.undo()
        raise Unavailable("The network service is away.")

    monkeypatch.setattr(ports, "ensure", fail_once)
    server = create(here.demo)
    wait_until(lambda: actions(here.demo, server)[0]["summary"].endswith(" s: networking."))
    seen.set()
    wait_for_status(here.demo, server, "ACTIVE")
    created = creation(here.admin, server)
    assert [entry["result"] for entry in created["entries"] if entry["name"] == "networking"] == ["retried", "done"]
    assert "wait to retry" in names(created, "pause")
    assert "The network service is away." in created["summary"]


def test_each_server_of_a_request_has_the_scheduling_steps(here: RunningCloud) -> None:
    create(here.demo, name="twin", min_count=2)
    second = here.demo.get("/servers?name=twin-2")["servers"][0]["id"]
    wait_for_status(here.demo, second, "ACTIVE")
    assert names(creation(here.demo, second), "step")[0] == "schedule"


def test_the_timeline_has_phases_of_the_agent_and_outlives_server_and_journal(
    here: RunningCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = boot(here.demo)["id"]
    act(here.demo, server, "createImage", {"name": "copy"}, until="ACTIVE")
    delete(here.demo, server)
    assert names(actions(here.demo, server)[1], "phase") == ["image upload"]
    monkeypatch.setattr(journal_history, "list_latest", lambda *_: [])
    assert [action["action"] for action in actions(here.demo, server)] == ["create", "createImage", "delete"]


def test_the_reason_against_an_action_is_the_one_that_compute_answers(here: RunningCloud, unlucky: str) -> None:
    rows = {row["name"]: row for row in here.demo.get(f"/servers/{unlucky}/actions", service=SERVICE)["actions"]}
    assert rows["os-stop"]["allowed"]
    assert rows["os-start"] == {
        "name": "os-start",
        "allowed": False,
        "code": "wrong_state",
        "reason": here.demo.refused(409, "POST", f"/servers/{unlucky}/action", {"os-start": None}),
        "vm_states": ["stopped"],
    }


def test_the_command_fits_80_columns_for_administrator_and_owner(here: RunningCloud, command: Command) -> None:
    for user in (here.admin, here.demo):
        code, text = command(user, "unlucky")
        assert code == 0
        assert "-- attempt 2 --" in text
        assert ("sim-" in text) == (user is here.admin)
        assert max(map(len, text.splitlines())) < 80


def test_the_command_names_an_unknown_server(here: RunningCloud, command: Command) -> None:
    code, text = command(here.demo, "nobody")
    assert code == 1
    assert "no server with the name or id nobody" in text
