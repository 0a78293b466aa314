"""The server side of the web UI: static files, sign-in, one-time keys and the host map."""

from __future__ import annotations

import gzip
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd.main import main
from kilonova.compute import cloud_overview
from kilonova.http.transport import WsgiTransport
from kilonova.webui import one_time_keys, static_files
from kilonova.wiring import all_in_one
from tests.http.compute.cloud import BASE, PASSWORD, ComputeClient, boot, login, remove
from tests.scenario.running_cloud import settings
from tests.support.api_client import Response
from tests.support.waiting import wait_until

BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
JAVA = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cloud")


@pytest.fixture(scope="module")
def admin(directory: Path) -> Iterator[ComputeClient]:
    cloud = all_in_one(settings(directory, hosts=3, config="[embedded]\nlockout_failure_attempts = 2"))
    cloud.start(listen=False)
    yield login(WsgiTransport(cloud.app), "admin", "admin")
    cloud.stop()


def sign_in(client: ComputeClient, method: str, body: Any, **headers: str) -> Response:
    return replace(client, token="").request("POST", f"/sign-in/{method}", body, service="/page", **headers)


def test_browsers_get_the_web_ui_and_other_clients_json(admin: ComputeClient) -> None:
    page = admin.request("GET", "/", service="", Accept=BROWSER)
    assert page.body.startswith("<!doctype html>")
    assert page.headers["content-security-policy"].startswith("default-src 'none'")
    assert "unsafe" not in page.headers["content-security-policy"]
    for accept in ("", "*/*", "application/json", "application/json, text/html", "text/html;q=0", JAVA):
        answer = admin.request("GET", "/", service="", Accept=accept)
        assert ("compute" in answer.body["services"], answer.headers["vary"]) == (True, "Accept")


def test_files_are_compressed_and_not_sent_twice(admin: ComputeClient) -> None:
    _, headers, body = admin.transport.send("GET", f"{BASE}/page/main.js", {"Accept-Encoding": "br, gzip"}, None)
    assert gzip.decompress(body).decode() == admin.get("/main.js", service="/page")
    assert admin.status("GET", "/main.js", service="/page", If_None_Match=headers["etag"]) == 304
    assert admin.status("GET", "/../../consoleproxy/browser/vnc.js", service="/page") == 404


def test_our_scripts_and_styles_have_short_lines(admin: ComputeClient) -> None:
    ours = [
        name for name in static_files.list_names() if name.endswith((".js", ".css")) and not name.startswith("vendor/")
    ]
    assert [name for name in ours if max(map(len, admin.get(f"/{name}", service="/page").split("\n"))) > 120] == []


def test_a_key_works_once_and_only_by_a_loopback_name(admin: ComputeClient, directory: Path) -> None:
    key = {"key": one_time_keys.issue(directory)}
    assert sign_in(admin, "key", key, Host="127.0.0.1.example.org:8774").status == 401
    session = sign_in(admin, "key", key, Host="[::1]:8774").body["session"]
    assert (session["admin"], session["user"]["name"]) == (True, "admin")
    assert sign_in(admin, "key", key).status == 401
    assert sign_in(admin, "key", {"key": session["next_key"]}).status == 200


def test_an_old_key_is_refused(admin: ComputeClient, directory: Path) -> None:
    key = one_time_keys.issue(directory)
    for file in (directory / one_time_keys.FOLDER).iterdir():
        os.utime(file, (0, 0))
    assert sign_in(admin, "key", {"key": key}).status == 401


def test_a_cloud_that_others_can_reach_takes_no_keys(tmp_path: Path) -> None:
    cloud = all_in_one(replace(settings(tmp_path), host="0.0.0.0"))
    try:
        assert (
            sign_in(
                ComputeClient(WsgiTransport(cloud.app), "", "", ""), "key", {"key": one_time_keys.issue(tmp_path)}
            ).status
            == 401
        )
    finally:
        cloud.stop()


def test_the_command_says_that_no_cloud_runs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["page", "--state-dir", str(tmp_path)]) == 1
    assert "kilonova up" in capsys.readouterr().err


def test_the_web_ui_enforces_the_limit_on_wrong_passwords(admin: ComputeClient) -> None:
    for password in ("wrong", "wrong", PASSWORD):
        answer = sign_in(admin, "password", {"user": "alt_demo", "project": "alt_demo", "password": password})
    assert "Too many wrong passwords" in answer.body["unauthorized"]["message"]


def test_signing_out_revokes_the_token(admin: ComputeClient) -> None:
    session = sign_in(admin, "password", {"user": "demo", "project": "demo", "password": PASSWORD}).body["session"]
    demo = replace(admin, token=session["token"])
    assert (session["admin"], demo.status("GET", "/servers")) == (False, 200)
    demo.ok("POST", "/sign-out", service="/page")
    assert demo.status("GET", "/servers") == 401


def test_the_map_is_sent_only_after_a_change(admin: ComputeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cloud_overview, "_VERSION_SECONDS", 10**12)

    def since(earlier: Any) -> Any:
        return admin.get(f"/map?known={earlier['version']}", service="/scheduler")

    wait_until(lambda: since(since({"version": ""}))["map"] is None)
    before = since({"version": ""})
    server = boot(admin)["id"]
    after = since(before)
    (host,) = (row for row in after["map"]["hosts"] if row["servers"])
    assert (host["servers"], host["vcpus"][0]) == ([{"id": server, "name": "s", "status": "ACTIVE"}], 1)
    remove(admin, server)
    assert since(after)["map"]["zones"][0]["server_count"] == 0


def test_the_map_of_a_large_cloud_lists_hosts_only_on_request(
    admin: ComputeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud_overview, "MAX_HOSTS", 2)
    wanted = {"": "", "hosts=sim-0003,x": "3", "zone=nova": "12", "zone=nova&offset=2": "3", "search=M-0002": "2"}
    for query, numbers in wanted.items():
        found = admin.get(f"/map?{query}", service="/scheduler")["map"]
        assert "".join(row["name"][-1] for row in found["hosts"]) == numbers
        assert found["zones"][0]["hosts_by_fill"][0] == 3


@pytest.mark.parametrize(("policy", "wanted"), [("affinity", {"hosts": 1}), ("anti-affinity", {"fits": 3})])
def test_capacity_obeys_the_policy_of_a_group(admin: ComputeClient, policy: str, wanted: dict[str, int]) -> None:
    group = admin.ok("POST", "/os-server-groups", {"server_group": {"name": "g", "policies": [policy]}})["server_group"]
    body = {"capacity": {"flavor": "m1.small", "hints": {"group": group["id"]}}}
    assert admin.ok("POST", "/capacity", body, service="/scheduler")["capacity"].items() >= wanted.items()
