"""The web UI of `kilonova api` with OpenStack's Keystone, which has no CORS settings."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from kilonova.conf.load import load
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.wiring.compute_api import create_api_app
from kilonova.wiring.region_connections import open_region
from tests.browser.tabs import open_tab, sign_in
from tests.deploy import peers
from tests.deploy.deployment import Deployment, Ports, configuration, create_tables
from tests.support.compute_client import PASSWORD
from tests.support.processes import end

NO_BROKER = "rabbit://nobody:nothing@127.0.0.1:9/"
IDENTITY = "/identity/v3"


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    """Keystone and the application of `kilonova api` on SQLite, without a broker."""
    ports, url, keystone = Ports.free(), f"sqlite:///{tmp_path}/{{}}.db".format, frozenset({"keystone"})
    config = configuration(tmp_path, ports, url, NO_BROKER, peers=keystone, pool="")
    made = Deployment(tmp_path, ports, config, url, (), keystone)
    with ExitStack() as stack:
        stack.callback(end, [peers.keystone(tmp_path / "keystone", url("identity"), ports.keystone)])
        _add_service_user(made)
        create_tables(config, url, {"cell1": NO_BROKER})
        conf = load([config])
        shared = open_region(conf, for_clients=True)
        stack.callback(shared.close)
        server = HttpServer(create_api_app(conf, shared), "127.0.0.1", ports.compute, load_server_settings(conf))
        server.start()
        stack.callback(server.stop)
        yield made


def _add_service_user(made: Deployment) -> None:
    admin = made.login("admin", "admin")
    project = admin.ok("POST", "/projects", {"project": {"name": "service"}}, service=IDENTITY)["project"]
    user = admin.ok("POST", "/users", {"user": {"name": "nova", "password": "service-secret"}}, service=IDENTITY)[
        "user"
    ]
    (role,) = admin.get("/roles?name=service", service=IDENTITY)["roles"]
    (reader,) = admin.get("/roles?name=reader", service=IDENTITY)["roles"]
    for user_id, role_id in ((user["id"], role["id"]), (admin.user, reader["id"])):
        admin.ok("PUT", f"/projects/{project['id']}/users/{user_id}/roles/{role_id}", service=IDENTITY)


def test_passwords_and_application_credentials_of_keystone_sign_in(browser: Browser, deployment: Deployment) -> None:
    admin = deployment.login("admin", "admin")
    assert admin.get("/", service="/compute")["versions"]
    body = {"application_credential": {"name": "page", "roles": [{"name": "reader"}]}}
    (credential,) = admin.ok("POST", f"/users/{admin.user}/application_credentials", body, service=IDENTITY).values()
    with open_tab(browser, f"http://127.0.0.1:{deployment.ports.compute}/") as page:
        page.get_by_label("Project").fill("service")
        sign_in(page, "nova", "service-secret")  # the user of the API itself
        expect(page.get_by_role("alert")).to_contain_text("credentials are wrong")
        expect(page.get_by_text("kilonova page")).to_have_count(0)
        page.get_by_label("Project").fill("admin")
        sign_in(page, "admin", PASSWORD)
        expect(page.get_by_role("heading", name="0 hosts, 0 servers")).to_be_visible()
        page.goto(f"{page.url}#/requests")
        page.get_by_label("Project").select_option(label="service")
        expect(page.get_by_role("link", name="Host eligibility")).to_be_hidden()
        page.reload()
        expect(page.get_by_role("heading", name="Latest requests of service")).to_be_visible()
        page.get_by_role("link", name="Scheduler").click()
        page.get_by_role("button", name="Sign out").click()
        page.get_by_role("button", name="Application credential").click()
        page.get_by_label("Credential ID").fill(credential["id"])
        page.get_by_label("Secret").fill(credential["secret"])
        page.keyboard.press("Enter")
        expect(page.get_by_text("This project has no servers yet")).to_be_visible()
