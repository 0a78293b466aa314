"""Every place that announces a microversion derives it from the one table of microversions."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from kilonova.api.compute import versions
from kilonova.api.compute.app import build_openapi_document, make_app
from tools import reference


@pytest.fixture
def newer(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The table of versions with one more line."""
    lines = {**versions.MICROVERSIONS, "2.999": "Servers have a colour."}
    monkeypatch.setattr(versions, "VERSIONS", replace(versions.VERSIONS, lines=lines))
    build_openapi_document.cache_clear()
    yield
    build_openapi_document.cache_clear()


def ask(path: str, **headers: str) -> tuple[dict[str, str], Any]:
    """Headers and document of a GET without a token."""
    app = make_app(None, None, auth_uri="", behind=lambda inner: inner)  # nothing is looked up
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, "wsgi.url_scheme": "http", "HTTP_HOST": "cloud", **headers}
    started: list[Any] = []
    body = b"".join(app(environ, lambda status, fields: started.extend((status, dict(fields)))))
    return started[1], json.loads(body)


@pytest.mark.usefixtures("newer")
def test_one_more_line_in_the_table_is_announced_everywhere() -> None:
    _, listed = ask("/")
    assert [document["version"] for document in listed["versions"]] == ["", "2.999"]
    headers, shown = ask("/v2.1/", HTTP_OPENSTACK_API_VERSION="compute latest")
    assert headers["OpenStack-API-Version"] == "compute 2.999"
    assert (shown["version"]["min_version"], shown["version"]["version"]) == ("2.1", "2.999")
    _, described = ask("/openapi.json")
    assert described["info"]["version"] == "2.999"
    assert "From 2.1 to 2.999" in described["components"]["parameters"]["version"]["description"]
    page = reference.render_pages()["microversions.md"]
    assert "## Compute, 2.1–2.999" in page
    assert "| 2.999 | Servers have a colour. |" in page
