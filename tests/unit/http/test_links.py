"""The base URL of links in responses."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.api.compute.app import make_app
from kilonova.core import json
from kilonova.http.links import get_link_base

LISTENS = {"wsgi.url_scheme": "http", "SERVER_NAME": "controller", "SERVER_PORT": "8774"}


@pytest.mark.parametrize("host", ["cloud.test", "cloud.test:8774", "192.0.2.1", "[2001:db8::1]:8774", "my_cloud-1"])
def test_a_host_that_can_be_one_is_believed_where_nothing_is_configured(host: str) -> None:
    assert get_link_base({**LISTENS, "HTTP_HOST": host}) == f"http://{host}"


@pytest.mark.parametrize(
    "host",
    [
        "",
        "evil.test/path",
        "user@evil.test",
        "evil.test#",
        'evil.test"',
        "evil.test:x",
        "evil test",
        "a" * 300,
        "-evil",
        "évil.test",
        "evil.test\n",
    ],
)
def test_any_other_is_replaced_by_the_address_that_is_listened_on(host: str) -> None:
    assert get_link_base({**LISTENS, "HTTP_HOST": host}) == "http://controller:8774"


@pytest.mark.parametrize(("port", "base"), [("443", "https://[::1]"), ("8443", "https://[::1]:8443")])
def test_the_port_is_named_where_the_scheme_does_not_say_it(port: str, base: str) -> None:
    listens = {"wsgi.url_scheme": "https", "SERVER_NAME": "::1", "SERVER_PORT": port}
    assert get_link_base(listens) == base


@pytest.mark.parametrize(
    ("prefix", "base"),
    [
        (None, "http://cloud.test/compute"),
        ("https://api.example.org", "https://api.example.org/compute"),
        ("https://api.example.org:8443/region-1/", "https://api.example.org:8443/region-1/compute"),
    ],
)
def test_compute_link_prefix_replaces_scheme_and_host_and_goes_before_the_path(prefix: str | None, base: str) -> None:
    app = make_app(None, None, auth_uri="", behind=lambda inner: inner, link_prefix=prefix)
    for path in ("/", "/v2.1/"):
        environ: dict[str, Any] = {
            **LISTENS,
            "HTTP_HOST": "cloud.test",
            "REQUEST_METHOD": "GET",
            "PATH_INFO": path,
            "SCRIPT_NAME": "/compute",
        }
        body = json.loads(b"".join(app(environ, lambda *_: None)))
        shown = body["versions"][1] if path == "/" else body["version"]
        assert shown["links"][0] == {"rel": "self", "href": f"{base}/v2.1/"}
