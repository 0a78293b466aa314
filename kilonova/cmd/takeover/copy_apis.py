"""Serves the copy within this process, so that a comparison needs no running API of Kilonova."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from kilonova.clients.rest import Transport
from kilonova.http.transport import WsgiTransport
from kilonova.wiring import compute_api, metadata
from kilonova.wiring.region_connections import open_region

URLS: Final = ("http://kilonova/v2.1", "http://kilonova")
"""They only appear in messages and in the links of responses."""


@contextmanager
def serve(conf: Any) -> Iterator[tuple[Transport, Transport]]:
    """Yield transports to the Compute API and the metadata API. Raises what the start of these services does."""
    shared = open_region(conf, for_clients=True, publish=False)
    try:
        apps = compute_api.create_api_app(conf, shared), metadata.create_metadata_app(conf, shared)
        yield WsgiTransport(apps[0]), WsgiTransport(apps[1])
    finally:
        shared.notifier.stop()
        shared.close()
