"""Kilonova's Placement in the test process, called without a socket and as an administrator."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.core.context import Context
from kilonova.http.transport import WsgiTransport
from kilonova.placement.app import make_app
from tests.databases import create_sqlite
from tests.scheduler.fake_cloud import Cloud


@contextmanager
def own_placement(directory: Path) -> Iterator[HttpPlacement]:
    """A client of a fresh Placement on SQLite."""
    database = create_sqlite(directory / "placement.db", "placement")
    app = make_app(database)

    def as_admin(environ: dict[str, Any], start_response: Any) -> Any:
        environ["kilonova.context"] = Context(overwrite=False, roles=["admin"], project_id="p", user_id="u")
        return app(environ, start_response)

    rest = RestClient("placement", "http://here", WsgiTransport(as_admin), FixedToken("t"), microversion="placement")
    try:
        yield HttpPlacement(rest)
    finally:
        database.dispose()


def add_host(cloud: Cloud, client: HttpPlacement, name: str, **sizes: int) -> str:
    """Add a host as its agent does (rows, and a provider with inventory and traits); return the provider's uuid."""
    cloud.add_hosts(name, **sizes)
    provider = cloud.provider(name)
    generation = client.ensure_provider(provider.uuid, f"{name}.example")
    inventory = {key: {"total": total} for key, total in provider.capacity.items()}
    generation = client.set_inventory(provider.uuid, inventory, generation)
    client.set_traits(provider.uuid, provider.traits, generation)
    return provider.uuid
