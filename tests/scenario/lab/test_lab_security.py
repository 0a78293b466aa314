"""Hostile clients and crashes cannot misuse the request log, recordings, resets and snapshots."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest

from kilonova.core import json
from kilonova.lab.snapshot_files import StateFiles
from tests.scenario.lab_helpers import LAB, command, lab_cloud, reset, restore, save
from tests.support.cloud import RunningCloud, cloud_fixture, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import IDENTITY, IMAGE, create_user
from tests.support.waiting import wait_until

cloud = cloud_fixture(listen=True)


def latest_call(client: ComputeClient) -> Any:
    return client.get("/requests?limit=1", service="/scheduler")["requests"][0]


def new_user(admin: ComputeClient, name: str, role: str) -> ComputeClient:
    """A user with a role in the project demo."""
    project = admin.get("/projects?name=demo", service=IDENTITY)["projects"][0]["id"]
    create_user(admin, name, role, project)
    return login(admin.transport, name, "demo")


def new_credential(client: ComputeClient, name: str, **headers: Any) -> None:
    body = {"application_credential": {"name": name}}
    client.ok("POST", f"/users/{client.user}/application_credentials", body, service=IDENTITY, **headers)


@pytest.mark.integration
@pytest.mark.parametrize("shell", ["sh", "fish"])
def test_a_stranger_cannot_put_commands_into_a_curl_line(cloud: RunningCloud, shell: str) -> None:
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    hostile = r"""\'$(echo ran)\'\\ \" \\"""
    replace(cloud.demo, token="").request("GET", "/servers", Accept=hostile)
    line = latest_call(cloud.admin)["curl"].replace("curl", r"printf '%s\n'", 1)
    assert f"Accept: {hostile}" in subprocess.check_output([shell, "-c", line], text=True).splitlines()


def test_the_log_hides_key_pairs_and_credentials_from_other_users_of_the_project(cloud: RunningCloud) -> None:
    reader = new_user(cloud.admin, "colleague", "reader")
    cloud.demo.get("/limits")
    cloud.demo.get("/os-keypairs")
    new_credential(cloud.demo, "personal")
    assert "personal" in latest_call(cloud.demo)["curl"]
    assert latest_call(reader)["operation"] == "GET /limits"


def test_the_web_ui_header_hides_a_login_but_no_change(cloud: RunningCloud) -> None:
    new_credential(cloud.demo, "back-door", X_Kilonova_Page="1")
    cloud.demo.request("POST", "/auth/tokens", {}, service=IDENTITY, X_Kilonova_Page="1")
    assert "back-door" in latest_call(cloud.admin)["curl"]


@pytest.mark.parametrize(("method", "depth"), [("M-SEARCH", 1), ("POST", 250)])
def test_a_stranger_cannot_make_a_recording_unreadable(cloud: RunningCloud, method: str, depth: int) -> None:
    cloud.admin.ok("POST", "/recording", service=LAB)
    replace(cloud.demo, token="").request(method, "/servers", json.loads("[" * depth + "]" * depth))
    saved = cloud.admin.get("/recording/calls", service=LAB)
    assert cloud.admin.ok("POST", "/recording/diff", saved, service=LAB) == {"differences": []}


@pytest.mark.parametrize("headers", [{"a\n": "b"}, {"a": "b\r\nc: d"}, {"a": "€"}])
def test_a_recording_with_invalid_headers_is_refused(cloud: RunningCloud, headers: dict[str, str]) -> None:
    call = {"method": "GET", "path": "/", "status": 200, "headers": headers}
    saved = {"format": "kilonova-calls-1", "truncated": False, "names": {}, "calls": [call]}
    cloud.admin.refused(400, "POST", "/recording/replay", saved, service=LAB)


def test_a_full_disk_leaves_the_saved_recording(
    cloud: RunningCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "calls.json"
    file.write_text("earlier")
    cloud.admin.ok("POST", "/recording", service=LAB)
    monkeypatch.setattr(os, "fsync", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
    assert (command(cloud, "calls", "save", file), file.read_text()) == (1, "earlier")


@pytest.mark.slow
def test_a_token_does_not_pass_to_another_user_with_the_same_seeded_id(cloud: RunningCloud) -> None:
    with lab_cloud(cloud, seed=1) as seeded:
        boss = new_user(seeded.admin, "boss", "admin")
        save(seeded.admin, "with-boss")
        reset(seeded.admin)
        eve = new_user(seeded.admin, "eve", "reader")
        restore(seeded.admin, "with-boss")
        assert (eve.user, eve.status("GET", "/os-hypervisors")) == (boss.user, 401)


@pytest.mark.integration
def test_an_upload_from_before_a_reset_does_not_disturb_the_same_upload_after_it(cloud: RunningCloud) -> None:
    with lab_cloud(cloud, seed=1) as seeded:
        url = urlsplit(seeded.shown["url"])

        def begin_upload(connection: HTTPConnection) -> None:
            body = {"disk_format": "raw", "container_format": "bare"}
            image = seeded.demo.ok("POST", "/images", body, service=IMAGE)["id"]
            headers = {"X-Auth-Token": seeded.demo.token, "Content-Type": "application/octet-stream"}
            connection.request("PUT", f"{url.path}{IMAGE}/images/{image}/file", b"a", headers | {"Content-Length": "2"})
            wait_until(lambda: list(cloud.directory.glob(f"clouds/*/images/{image}.*.part")))

        with closing(HTTPConnection(url.netloc)) as old, closing(HTTPConnection(url.netloc)) as new:
            begin_upload(old)
            reset(seeded.admin)
            begin_upload(new)
            for connection, status in ((old, 410), (new, 204)):
                connection.send(b"b")
                assert connection.getresponse().status == status


def test_a_crash_during_a_restore_brings_back_no_revoked_token(tmp_path: Path) -> None:
    with start_cloud(tmp_path) as first:
        save(first.admin, "earlier")
        first.demo.ok("DELETE", "/auth/tokens", service=IDENTITY, X_Subject_Token=first.demo.token)
    StateFiles(tmp_path).prepare("earlier")  # what a restore has done when its process is killed
    with start_cloud(tmp_path) as second:
        assert replace(second.demo, token=first.demo.token).status("GET", "/servers") == 401


@pytest.mark.parametrize(("lab", "statuses"), [(True, [401, 403, 204]), (False, [404, 404, 404])])
def test_on_any_address_the_lab_needs_its_option_and_an_administrator(tmp_path, lab, statuses):
    with start_cloud(tmp_path / "state", host="0.0.0.0", lab=lab) as cloud:
        clients = (replace(cloud.demo, token=""), cloud.demo, cloud.admin)
        assert [client.status("POST", "/reset", service=LAB) for client in clients] == statuses
