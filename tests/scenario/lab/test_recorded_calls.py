"""The request log, and recordings of API calls with `kilonova calls`."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd.main import main
from kilonova.core import json
from kilonova.http.request_log import MAX_ENTRIES
from kilonova.lab.calls import recorder
from tests.scenario.lab_helpers import LAB, add_fault, command
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import IDENTITY, NETWORK, act, boot, delete, image

pytestmark = pytest.mark.slow(sample=2)
SECRET = "c2VjcmV0IQ=="
Output = pytest.CaptureFixture[str]


def work(cloud: RunningCloud, file: Path, build_seconds: float) -> None:
    """Record calls with secrets, polling, faults, numbers as ids, a new user, and an id that was known before."""
    admin, demo, known_image = cloud.admin, cloud.demo, image(cloud.demo)
    add_fault(cloud, "slow-build", seconds=build_seconds, times=1)
    assert command(cloud, "calls", "start") == 0
    demo.ok("POST", "/os-keypairs", {"keypair": {"name": "key"}})
    server = boot(demo, imageRef=known_image, adminPass=SECRET, user_data=SECRET)
    demo.get(f"/ports?fixed_ips=ip_address={server['addresses']['private'][0]['addr']}", service=NETWORK)
    demo.ok("POST", f"/servers/{server['id']}/action", {"os-getVNCConsole": {"type": "novnc"}})
    fault = add_fault(cloud, "api-error", operation="GET /flavors", status=429)
    demo.refused(429, "GET", "/flavors")
    admin.ok("DELETE", f"/faults/{fault}", service=LAB)
    act(demo, server["id"], "os-stop", until="SHUTOFF")
    user = admin.ok("POST", "/users", {"user": {"name": "eve", "password": SECRET}}, service=IDENTITY)["user"]["id"]
    role = admin.get("/roles?name=member", service=IDENTITY)["roles"][0]["id"]
    admin.ok("PUT", f"/projects/{demo.project}/users/{user}/roles/{role}", service=IDENTITY)
    delete(login(cloud.transport, "eve", "demo", SECRET), server["id"])
    admin.ok("DELETE", f"/users/{user}", service=IDENTITY)
    demo.ok("DELETE", "/os-keypairs/key")
    assert command(cloud, "calls", "stop") == command(cloud, "calls", "save", file) == 0


@pytest.fixture(scope="module")
def recording(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("recorded")
    with start_cloud(directory / "cloud", listen=True) as first:
        work(first, directory / "calls.json", 0.1)
    return directory / "calls.json"


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory, recording: Path) -> Iterator[RunningCloud]:
    """Another cloud than that of the recording."""
    with start_cloud(tmp_path_factory.mktemp("replaying"), listen=True) as second:
        yield second


def logged(client: ComputeClient, query: str = "") -> Any:
    return client.get(f"/requests{query}", service="/scheduler")["requests"]


def with_calls(recording: Path, path: Path, *calls: dict[str, Any]) -> Path:
    path.write_bytes(json.dumps(json.loads(recording.read_bytes()) | {"calls": calls}))
    return path


def test_nothing_can_be_saved_before_a_start(tmp_path: Path) -> None:
    with start_cloud(tmp_path, listen=True) as new:
        assert "kilonova calls start" in new.admin.refused(404, "GET", "/recording/calls", service=LAB)


@pytest.mark.slow
def test_a_recording_replays_on_another_and_slower_cloud(cloud: RunningCloud, recording: Path, capsys: Output) -> None:
    for kind in ("slow-build", "driver-delay"):
        add_fault(cloud, kind, seconds=0.2, times=1)
    assert command(cloud, "calls", "replay", recording) == 0, capsys.readouterr().out


def test_two_runs_do_not_differ_and_keep_no_secrets(
    cloud: RunningCloud, recording: Path, tmp_path: Path, capsys: Output
) -> None:
    work(cloud, tmp_path / "again.json", 0)
    assert main(["calls", "diff", str(recording), str(tmp_path / "again.json")]) == 0, capsys.readouterr().out
    kept = (tmp_path / "again.json").read_text() + str(logged(cloud.admin, f"?limit={MAX_ENTRIES}"))
    assert not [secret for secret in (SECRET, "PRIVATE KEY", cloud.demo.token, cloud.admin.token) if secret in kept]
    assert "token%3D***" in kept


def test_a_diff_names_missing_calls_and_changed_fields(recording: Path, tmp_path: Path, capsys: Output) -> None:
    calls = json.loads(recording.read_text().replace('"SHUTOFF"', '"ERROR"'))["calls"]
    assert main(["calls", "diff", str(recording), str(with_calls(recording, tmp_path / "new", *calls[1:]))]) == 1
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "- call 1: POST /compute/v2.1/os-keypairs"
    assert lines[2:] == ['    response.server.status: was "SHUTOFF", is "ERROR"']


def test_a_replay_fails_at_the_first_difference(cloud: RunningCloud, recording: Path, capsys: Output) -> None:
    add_fault(cloud, "api-error", operation="POST /os-keypairs", times=1)
    assert command(cloud, "calls", "replay", recording) == 1
    assert "call 1: POST /compute/v2.1/os-keypairs\n    status: was 200, is 500" in capsys.readouterr().out


def test_a_replay_refuses_unknown_users_and_other_hosts(
    cloud: RunningCloud, recording: Path, tmp_path: Path, capsys: Output
) -> None:
    call = {"method": "GET", "path": "/", "status": 200, "caller": {"user": "bob", "user_id": "1"}}
    for wrong, reason in ((call, "cannot log in as bob"), (call | {"path": "@example.org/"}, "not a recording")):
        assert command(cloud, "calls", "replay", with_calls(recording, tmp_path / "wrong", wrong)) == 1
        assert reason in capsys.readouterr().err


def test_the_api_replays_a_recording_and_refuses_other_documents(cloud: RunningCloud, recording: Path) -> None:
    saved = json.loads(recording.read_bytes())
    assert cloud.admin.ok("POST", "/recording/replay", saved, service=LAB) == {"differences": []}
    assert "not a recording" in cloud.admin.refused(400, "POST", "/recording/replay", {"calls": 1}, service=LAB)


def test_the_log_has_the_messages_of_refusals_unless_they_could_quote_a_secret(cloud: RunningCloud) -> None:
    message = cloud.demo.refused(404, "GET", "/flavors/none")
    cloud.demo.refused(400, "POST", "/servers", {"server": {"adminPass": SECRET}})
    assert [call["error"] for call in logged(cloud.demo, "?limit=2")] == [None, message]


def test_a_recording_stops_at_its_largest_size(cloud: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recorder, "MAX_BYTES", 1500)
    cloud.admin.ok("POST", "/recording", service=LAB)
    for _ in range(3):
        cloud.demo.get("/os-server-groups")
    assert cloud.admin.get("/recording", service=LAB)["recording"] == {"active": False, "count": 1, "truncated": True}


def test_the_log_has_statements_without_values_and_a_curl_line(cloud: RunningCloud) -> None:
    body = {"aggregate": {"name": "it's $HOME"}}
    cloud.admin.ok("POST", "/os-aggregates", body)
    (call,) = logged(cloud.admin, "?limit=1")
    assert (call["operation"], call["status"], call["user_name"]) == ("POST /os-aggregates", 200, "admin")
    assert call["statement_count"] == len(call["statements"])
    assert "INSERT INTO aggregates" in str(call["statements"])
    assert "HOME" not in str(call["statements"])
    words = shlex.split(call["curl"])
    assert {f"{cloud.cloud.base_url}/compute/v2.1/os-aggregates", json.dump_str(body), "X-Auth-Token: $OS_TOKEN"} < set(
        words
    )


def test_a_user_sees_the_calls_of_the_project_and_web_ui_polling_is_hidden(cloud: RunningCloud) -> None:
    other = login(cloud.transport, "alt_demo", "alt_demo")
    after = f"?after={logged(cloud.admin)[0]['number']}"
    for client in (cloud.demo, other):
        client.get("/limits")
        client.get("/servers", X_Kilonova_Page="1")
    assert [call["user_name"] for call in logged(cloud.demo, after)] == ["demo"]
    assert [call["user_name"] for call in logged(cloud.admin, after)] == ["alt_demo", "demo"]
