"""A compute-like service behind the pipeline, in one process with an identity service."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd.support.certificate_generation import generate
from kilonova.conf.load import load
from kilonova.core import json
from kilonova.http.auth import Auth
from kilonova.http.server.settings import create_tls_context
from kilonova.http.transport import WsgiTransport
from tests.unit.http.fake_keystone import CREDENTIALS, Keystone


@pytest.fixture
def auth(keystone: Keystone) -> Auth:
    return Auth(load(warn=False), WsgiTransport(keystone), CREDENTIALS)


class Echo:
    """A WSGI application that echoes the caller's identity and the request body that it could read."""

    def __init__(self) -> None:
        self.environ: dict[str, Any] = {}

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        self.environ = environ
        ctx = environ.get("kilonova.context")
        length = int(environ.get("CONTENT_LENGTH") or 0)
        document = {"caller": ctx and ctx.to_message(), "body": environ["wsgi.input"].read(length).decode()}
        body = json.dumps(document)
        start_response("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
        return [body]


@pytest.fixture
def echo() -> Echo:
    return Echo()


@pytest.fixture
def stop_waits_forever(monkeypatch):
    """Take away the timeout of `HttpServer.stop`, so that a test hangs if a connection holds it up."""
    monkeypatch.setattr("kilonova.http.server.server._SHUTDOWN_TIMEOUT", 86400)


@pytest.fixture
def certificate(tmp_path: Path) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """For the server, and for its clients."""
    authority, server, key = generate(["localhost"])
    (tmp_path / "server.pem").write_text(server + key)
    return create_tls_context(str(tmp_path / "server.pem"), None), ssl.create_default_context(cadata=authority)
