"""The server side of the web UI: static files, sign-in, one-time keys, sessions and the host map."""

from __future__ import annotations

import gzip
import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from kilonova.compute import cloud_overview
from kilonova.webui import one_time_keys, service_reads, session_cookie, static_files
from tests.support.api_client import Response
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE, PASSWORD, ComputeClient
from tests.support.resources import IDENTITY, boot_bare, delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
SESSION, SERVERS = "/page/session/8774", "/compute/v2.1/servers"
DEMO = {"user": "demo", "project": "demo", "password": PASSWORD}
JAVA = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("cloud")


@pytest.fixture(scope="module")
def admin(directory: Path) -> Iterator[ComputeClient]:
    with start_cloud(directory, hosts=3, config="[embedded]\nlockout_failure_attempts = 2") as cloud:
        yield cloud.admin


def sign_in(client: ComputeClient, method: str, body: Any, **headers: str) -> Response:
    return replace(client, token="").request("POST", f"/sign-in/{method}", body, service="/page", **headers)


@dataclass
class Tab:
    """What a browser sends for the web UI: the session's cookie, its key and the project."""

    client: ComputeClient
    cookie: str = ""
    key: str = ""
    project: str = ""

    def send(self, method: str, path: str, body: Any = None, service: str = SESSION, **changes: str | None) -> Response:
        usual = {"Cookie": self.cookie, "X_Kilonova_Session": self.key, "X_Kilonova_Project": self.project}
        headers = usual | {"X_Kilonova_Page": "1", "Sec_Fetch_Site": "same-origin"} | changes
        sent = {name: value for name, value in headers.items() if value is not None}
        response = replace(self.client, token="").request(method, path, body, service=service, **sent)
        if "set-cookie" in response.headers and response.status == 200:
            self.cookie, self.key = response.headers["set-cookie"].partition(";")[0], response.body["key"]
            self.project = response.body["session"]["project"]["id"]
        return response

    @property
    def contents(self) -> session_cookie.Session:
        sent = {"HTTP_COOKIE": self.cookie, "HTTP_X_KILONOVA_SESSION": self.key, "HTTP_X_KILONOVA_PAGE": "1"}
        return session_cookie.read(sent)


@pytest.fixture
def tab(admin: ComputeClient, directory: Path) -> Tab:
    """A tab that has signed in with a one-time key."""
    made = Tab(admin)
    assert made.send("POST", "/key", {"key": one_time_keys.issue(directory)}).status == 200
    return made


def is_valid(client: ComputeClient, token: str) -> bool:
    return replace(client, token=token).status("GET", "/servers") == 200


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


def test_a_key_signs_in_to_demos_project_while_admin_has_its_role_there(admin: ComputeClient, directory: Path) -> None:
    def get_project() -> Any:
        return sign_in(admin, "key", {"key": one_time_keys.issue(directory)}).body["session"]["project"]

    (role,) = admin.get("/roles?name=admin", service=IDENTITY)["roles"]
    grant = f"/projects/{get_project()['id']}/users/{admin.user}/roles/{role['id']}"
    admin.ok("DELETE", grant, service=IDENTITY)
    assert get_project()["name"] == "admin"
    admin.ok("PUT", grant, service=IDENTITY)
    assert get_project()["name"] == "demo"


@pytest.mark.parametrize(("path", "key"), [("/rebalance", "rebalance"), ("/hosts/sim-0001/batch", "batch")])
def test_polls_can_ask_for_null_in_place_of_404(admin: ComputeClient, path: str, key: str) -> None:
    assert admin.status("GET", path, service="/scheduler") == 404
    assert admin.get(f"{path}?optional=true", service="/scheduler") == {key: None}


def test_an_old_key_is_refused(admin: ComputeClient, directory: Path) -> None:
    key = one_time_keys.issue(directory)
    for file in (directory / one_time_keys.FOLDER).iterdir():
        os.utime(file, (0, 0))
    assert sign_in(admin, "key", {"key": key}).status == 401


def test_a_cloud_that_others_can_reach_takes_no_keys(tmp_path: Path) -> None:
    with start_cloud(tmp_path, host="0.0.0.0") as cloud:
        nobody = ComputeClient(cloud.transport, "", "", "")
        assert sign_in(nobody, "key", {"key": one_time_keys.issue(tmp_path)}).status == 401


def test_the_command_says_that_no_cloud_runs(tmp_path: Path, cli) -> None:
    assert "kilonova up" in cli(["page", "--state-dir", str(tmp_path)], code=1).err


def test_the_web_ui_enforces_the_limit_on_wrong_passwords(admin: ComputeClient) -> None:
    for password in ("wrong", "wrong", PASSWORD):
        answer = sign_in(admin, "password", {"user": "alt_demo", "project": "alt_demo", "password": password})
    assert "Too many wrong passwords" in answer.body["unauthorized"]["message"]


def test_signing_out_revokes_the_token(admin: ComputeClient) -> None:
    session = sign_in(admin, "password", DEMO).body["session"]
    demo = replace(admin, token=session["token"])
    assert (session["admin"], demo.status("GET", "/servers")) == (False, 200)
    demo.ok("POST", "/sign-out", service="/page")
    assert demo.status("GET", "/servers") == 401


@pytest.mark.parametrize(("origin", "more"), [("http://127.0.0.1:8774", []), ("https://cloud.test", ["Secure"])])
def test_the_token_of_a_session_is_only_in_a_protected_cookie(
    admin: ComputeClient, origin: str, more: list[str]
) -> None:
    tab = Tab(admin)
    response = tab.send("POST", "/password", DEMO, Origin=origin)
    assert response.headers["set-cookie"].split("; ")[1:] == ["HttpOnly", "SameSite=Strict", *more]
    assert is_valid(admin, tab.contents.token)
    assert tab.contents.token not in f"{response.body} {response.headers} {tab.send('POST', '/resume').body}"


def test_a_session_needs_its_cookie_and_the_key(tab: Tab) -> None:
    other = Tab(tab.client)
    other.send("POST", "/password", DEMO)
    wrong = [{"Cookie": None}, {"Cookie": other.cookie}, {"Cookie": "kilonova-session=\xe9"}]
    wrong += [{"X_Kilonova_Session": key} for key in (None, other.key, "\xe9")]
    for method, path in (("GET", SERVERS), ("GET", "/read/networks"), ("POST", "/resume")):
        assert [tab.send(method, path, **changes).status for changes in wrong] == [401] * len(wrong)
        response = tab.send(method, path, Cookie=f"a=b; {other.cookie}; {tab.cookie}")
        assert (response.status, response.headers["cache-control"]) == (200, "no-store")


def test_pages_of_other_origins_can_neither_use_nor_replace_a_session(tab: Tab) -> None:
    for changes in ({"Sec_Fetch_Site": "same-site"}, {"Sec_Fetch_Site": None, "X_Kilonova_Page": None}):
        for method, path, body in (("GET", SERVERS, None), ("POST", "/sign-out", None), ("POST", "/password", DEMO)):
            response = tab.send(method, path, body, **changes)
            assert (response.status, "set-cookie" in response.headers) == (403, False)


def test_a_session_reaches_neither_the_plain_apis_nor_the_identity_api(tab: Tab) -> None:
    assert tab.send("GET", SERVERS, service="").status == 401
    assert tab.send("GET", "/identity/v3/users").status == 401
    assert tab.send("POST", "/read/networks", {}).status == 401


def test_a_switch_of_the_project_stops_outdated_tabs_and_signing_out_revokes_all_tokens(tab: Tab) -> None:
    projects = {row["name"]: row["id"] for row in tab.send("GET", "/read/own-projects").body["projects"]}
    assert tab.send("POST", "/project", {"id": "unknown"}).status == 401
    tokens = [tab.contents.token]
    for name in ("admin", "demo", "admin", "demo"):
        assert tab.send("POST", "/project", {"id": projects[name]}).body["session"]["project"]["name"] == name
        tokens.append(tab.contents.token)
    assert [is_valid(tab.client, token) for token in tokens] == [False, True, True, True, True]
    assert tab.send("GET", SERVERS, X_Kilonova_Project=projects["admin"]).status == 401
    assert "Max-Age=0" in tab.send("POST", "/sign-out").headers["set-cookie"]
    assert not any(is_valid(tab.client, token) for token in tokens)
    assert tab.send("POST", "/resume").status == 401  # with the cookie that the browser should have deleted


def test_only_a_recent_session_by_key_outlives_its_token(tab: Tab, directory: Path) -> None:
    def resume_without_token(one: Tab, **changes: str) -> int:
        replace(one.client, token=one.contents.token).ok("POST", "/sign-out", service="/page")
        assert one.send("GET", "/read/networks").status == 401
        return one.send("POST", "/resume", **changes).status

    by_password, twin = Tab(tab.client), replace(tab)
    by_password.send("POST", "/password", DEMO)
    assert resume_without_token(by_password) == 401
    assert resume_without_token(tab, Host="127.0.0.1.example.org") == 401
    assert [resume_without_token(one) for one in (tab, twin)] == [200, 200]
    assert tab.send("GET", SERVERS).status == 200
    for file in (directory / one_time_keys.FOLDER).iterdir():
        os.utime(file, (0, 0))
    assert resume_without_token(tab) == 401


def test_other_services_are_read_with_the_rights_of_the_user(admin: ComputeClient) -> None:
    tab = Tab(admin)
    tab.send("POST", "/password", DEMO)
    statuses = {name: tab.send("GET", f"/read/{name}").status for name in service_reads.READS}
    assert statuses == dict.fromkeys(service_reads.READS, 200) | {"projects": 403, "users": 403}
    assert len(tab.send("GET", "/read/networks?limit=1").body["networks"]) == 1
    assert tab.send("GET", "/read/networks?fields=id").status == 400


def test_the_map_is_sent_only_after_a_change(admin: ComputeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cloud_overview, "_VERSION_SECONDS", 10**12)

    def since(earlier: Any) -> Any:
        return admin.get(f"/map?known={earlier['version']}", service="/scheduler")

    wait_until(lambda: since(since({"version": ""}))["map"] is None)
    before = since({"version": ""})
    server = boot_bare(admin)["id"]
    after = since(before)
    (host,) = (row for row in after["map"]["hosts"] if row["servers"])
    assert (host["servers"], host["vcpus"][0]) == ([{"id": server, "name": "s", "status": "ACTIVE"}], 1)
    delete(admin, server)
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
