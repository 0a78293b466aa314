"""Test helpers that open a remote console and extract the token from its URL."""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qs, urlsplit

from tests.support.compute_client import ComputeClient


def open_console(client: ComputeClient, server: dict[str, Any], protocol: str, console_type: str) -> str:
    """Open a remote console and return its URL."""
    body = {"remote_console": {"protocol": protocol, "type": console_type}}
    found = client.at("latest").ok("POST", f"/servers/{server['id']}/remote-consoles", body, status=200)
    assert found["remote_console"] | {"url": ""} == {"protocol": protocol, "type": console_type, "url": ""}
    return str(found["remote_console"]["url"])


def token_of(url: str) -> str:
    """The token in the address of a console."""
    arguments = parse_qs(urlsplit(url).query)
    if "path" in arguments:
        arguments = parse_qs(urlsplit(arguments["path"][0]).query)
    return arguments["token"][0]
