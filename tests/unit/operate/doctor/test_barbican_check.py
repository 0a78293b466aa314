"""`kilonova doctor` checks the key manager through castellan, against a small Barbican on a loopback address."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from kilonova.clients import keys
from kilonova.clients.rest import EndpointNotFound
from kilonova.conf.load import load
from kilonova.operate.doctor import barbican
from kilonova.operate.doctor.report import Report

REQUIRED = "[glance]\nverify_glance_signatures = true"


class Barbican(BaseHTTPRequestHandler):
    def do_GET(self):
        links = [{"rel": "self", "href": f"http://{self.headers['Host']}/v1/"}]
        version = {"id": "v1", "status": "CURRENT", "min_version": "1.0", "max_version": "1.1", "links": links}
        status, body = 404, {"title": "Not Found", "description": "Secret not found."}
        if self.path.rstrip("/") in ("", "/v1"):
            status, body = 200, {"versions": [version]}
        elif self.headers["X-Auth-Token"] != "valid":
            status, body = 401, {"title": "Unauthorized"}
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture
def url(monkeypatch):
    pytest.importorskip("castellan")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), Barbican) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def run(tmp_path):
    """Returns the result and the fix of each finding, given the URL in the catalog."""

    def call(url, text="", token="valid", logged_in=("service_user",)):
        def find_endpoint(*_):
            if url is None:
                raise EndpointNotFound(service="key-manager")
            return url

        (file := tmp_path / "agent.conf").write_text(text)
        tokens = SimpleNamespace(endpoint=find_endpoint, headers=lambda: {"X-Auth-Token": token})
        users = SimpleNamespace(get_tokens=lambda: tokens, find_credentials_group=lambda group: group)
        barbican.check(report := Report(60, lambda _: None), load([file], warn=False), users, set(logged_in))
        return [(finding.result.name, (finding.fix or "")[:20]) for finding in report.findings]

    return call


@pytest.mark.integration
def test_barbican_must_answer_and_accept_the_token(run, url):
    assert run(url) == [("SUCCESS", "")]
    assert run(url, token="other") == [("FAILURE", "[keystone_authtoken]")]
    assert run(f"{url}/wrong") == [("FAILURE", "The catalog, or [bar")]
    assert run(url, token="other", logged_in=()) == []


@pytest.mark.integration
def test_a_cloud_without_barbican_fails_only_if_signatures_need_it(run, url):
    assert run(None) == []
    assert run(None, REQUIRED) == [("FAILURE", "The catalog, or [bar")]
    assert run(None, f"{REQUIRED}\n[barbican]\nbarbican_endpoint = {url}") == [("SUCCESS", "")]


def test_the_extra_is_needed_only_with_a_key_manager(run, monkeypatch):
    monkeypatch.setattr(keys, "is_installed", lambda: False)
    install, unused = "Install Kilonova wit", "http://127.0.0.1"
    assert run(None) == []
    assert run(unused) == run(None, f"[barbican]\nbarbican_endpoint = {unused}") == [("WARNING", install)]
    assert run(None, REQUIRED) == [("FAILURE", install)]
