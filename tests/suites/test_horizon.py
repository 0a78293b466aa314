"""Horizon with the settings of docs/deploy/horizon.md: every panel opens, and its forms make and remove things."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from html import unescape
from typing import Any

import pytest
import requests

from tests.ports import free_port
from tests.suites.tempest.__main__ import PROGRAMS, ROOT
from tests.support.cloud import RunningCloud, create_http_server, start_cloud
from tests.support.compute_client import PASSWORD
from tests.support.resources import image, network
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/deploy/horizon.md"
DJANGO = PROGRAMS / "django-admin"
ADDRESS = "http://127.0.0.1:8774"

pytestmark = pytest.mark.skipif(not DJANGO.exists(), reason="Horizon is not installed: make suites")


@dataclass(frozen=True)
class Browser:
    """One person who has logged in."""

    url: str
    session: requests.Session

    def open(self, path: str) -> str:
        """A page. It has no message about an error."""
        answer = self.session.get(self.url + path)
        alerts = re.findall(r'<div class="alert[^"]*alert-danger[^"]*">(.*?)</div>', answer.text, re.DOTALL)
        said = [" ".join(re.sub("<[^>]+>", " ", alert).split()) for alert in alerts if "JavaScript" not in alert]
        assert (answer.status_code, said) == (200, []), path
        return answer.text

    def send(self, path: str, **body: Any) -> Any:
        """A request as the scripts in the browser send it: forms, or documents below `/api`."""
        token = self.session.cookies["csrftoken"]
        headers = {"X-CSRFToken": token, "X-Requested-With": "XMLHttpRequest", "Referer": self.url}
        document = path.startswith("/api")
        sent = (None, body) if document else (body, None)
        answer = self.session.post(self.url + path, *sent, headers=headers)
        assert answer.ok, (path, answer.text)
        assert "error" not in answer.headers.get("X-Horizon-Messages", "")
        return answer.json() if document else None

    def submit(self, path: str, **values: Any) -> None:
        """Open a form, fill in some fields, and send it with what the others have."""
        tags = [dict(re.findall(r'([\w-]+)="([^"]*)"', tag)) for tag in re.findall(r"<input[^>]*>", self.open(path))]
        fields = {tag["name"]: unescape(tag.get("value", "")) for tag in tags if "name" in tag}
        self.send(path, **fields | values)

    def fetch(self, path: str, **query: str) -> requests.Response:
        """A part of a page or a document, as the scripts in the browser ask for it."""
        return self.session.get(self.url + path, params=query, headers={"X-Requested-With": "XMLHttpRequest"})

    def row(self, path: str, table: str, key: str) -> str:
        """A row of a table, which the browser fetches until it no longer changes; empty when it is gone."""
        answer = self.fetch(path, action="row_update", table=table, obj_id=key)
        return answer.text if answer.status_code == 200 else ""


@pytest.fixture(scope="module")
def here(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    with start_cloud(tmp_path_factory.mktemp("horizon") / "state", port=free_port()) as made:
        server = create_http_server(made.cloud)
        server.start()
        yield made
        server.stop()


@pytest.fixture(scope="module")
def dashboard(here: RunningCloud, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a Horizon."""
    folder, port = tmp_path_factory.mktemp("settings"), free_port()
    found = re.search(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert found
    assert ADDRESS in found[1]
    text = "".join(line.removeprefix("   ") for line in found[1].splitlines(keepends=True))
    (folder / "dashboard_settings.py").write_text(text.replace(ADDRESS, here.cloud.base_url))
    settings = ("--pythonpath", str(folder), "--settings", "dashboard_settings")
    command = [str(DJANGO), "runserver", "--noreload", *settings, f"127.0.0.1:{port}"]
    with (folder / "log").open("w") as log:
        process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, env={})
    try:
        url = f"http://127.0.0.1:{port}"
        wait_until(lambda: _answers(url) or process.poll() is not None, 60)
        assert process.poll() is None, (folder / "log").read_text()
        yield url
    finally:
        process.terminate()
        process.wait()


def _answers(url: str) -> bool:
    try:
        return requests.get(f"{url}/auth/login/").ok
    except requests.ConnectionError:
        return False


def login(dashboard: str, name: str) -> Browser:
    """Somebody at the page that follows the login."""
    browser = Browser(dashboard, requests.Session())
    browser.submit("/auth/login/", username=name, password=PASSWORD, region="default")
    assert 'name="password"' not in browser.open("/project/")
    return browser


def test_an_administrator_opens_every_panel(dashboard: str) -> None:
    admin = login(dashboard, "admin")
    panels = sorted(set(re.findall(r'href="(/(?:project|admin|identity)/[^"?#]*)"', admin.open("/admin/"))))
    assert {"/project/instances/", "/project/volumes/", "/admin/hypervisors/", "/admin/info/"} <= set(panels)
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(admin.open, panels))


def test_a_user_makes_stops_and_deletes_a_server_with_a_volume(dashboard: str, here: RunningCloud) -> None:
    demo = login(dashboard, "demo")
    demo.submit("/project/volumes/create/", name="data", size="1")
    (volume,) = here.demo.get("/volumes", service="/volume/v3")["volumes"]
    wait_until(lambda: "Available" in demo.row("/project/volumes/", "volumes", volume["id"]))

    wanted = {
        "name": "one", "source_id": image(here.demo), "flavor_id": "42", "instance_count": 1, "key_name": None,
        "nics": [{"net-id": network(here.demo), "v4-fixed-ip": ""}], "security_groups": ["default"], "user_data": "",
        "availability_zone": "", "config_drive": False, "disk_config": "AUTO", "meta": {}, "scheduler_hints": {},
    }  # fmt: skip
    server = demo.send("/api/nova/servers/", **wanted)["id"]
    instances = "/project/instances/"
    wait_until(lambda: "Running" in demo.row(instances, "instances", server))
    demo.submit(f"{instances}{server}/attach_volume/", volume=volume["id"])
    wait_until(lambda: "In-use" in demo.row("/project/volumes/", "volumes", volume["id"]))
    demo.open(f"{instances}{server}/")
    console = demo.fetch(f"{instances}{server}/", tab="instance_details__console").text
    assert f'src="{here.cloud.base_url}/console/vnc_auto.html?path=' in console

    demo.send(instances, action=f"instances__stop__{server}")
    wait_until(lambda: "Shutoff" in demo.row(instances, "instances", server))
    demo.send(instances, action=f"instances__delete__{server}")
    wait_until(lambda: not demo.row(instances, "instances", server))
    wait_until(lambda: "Available" in demo.row("/project/volumes/", "volumes", volume["id"]))
    demo.send("/project/volumes/", action=f"volumes__delete__{volume['id']}")
    wait_until(lambda: not demo.row("/project/volumes/", "volumes", volume["id"]))


def test_dialogs_for_metadata_have_definitions_to_offer(dashboard: str) -> None:
    demo = login(dashboard, "demo")
    for kind in ("OS::Nova::Server", "OS::Nova::Flavor", "OS::Cinder::Volume"):
        answer = demo.fetch("/api/glance/metadefs/namespaces/", resource_type=kind)
        assert answer.ok, answer.text
        assert answer.json()["items"], kind
