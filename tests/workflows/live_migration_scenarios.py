"""Test helpers that request live migrations, host drains and recoveries."""

from __future__ import annotations

from typing import Any

from kilonova.bus.live_migration import Steering
from kilonova.compute import migrations, move_batches, services
from kilonova.compute.servers import live_migration
from kilonova.compute.servers.lookup import find
from kilonova.core.context import preserved, service_context
from kilonova.db.queries.hosts import COMPUTE
from tests.workflows.cloud import Cloud
from tests.workflows.scenarios import _request, booted, call_use_case

HOST = "sim-0001"


def migrate_live(cloud: Cloud, server: str, host: str | None = None, **how: Any) -> str:
    """Ask for a live migration, in a request of its own. Returns the server."""
    call_use_case(cloud, server, live_migration.start, host, **how)
    return server


def control_migration(cloud: Cloud, server: str, how: Steering) -> None:
    """Abort the server's live migration or force it to complete, if it has one."""
    with preserved():
        ctx = _request(cloud)
        found = find(cloud.api, ctx, server)
        for migration in migrations.list_in_progress(cloud.api, found):
            getattr(live_migration, how)(cloud.api, ctx, found, str(migration.id))


def on_host(cloud: Cloud, count: int = 1, host: str = HOST, **values: Any) -> list[str]:
    """Create ACTIVE servers on the given host and return their IDs."""
    return booted(cloud, count, availability_zone=f"nova:{host}", may_force_host=True, **values)


def set_enabled(cloud: Cloud, *, enabled: bool) -> None:
    """Enable or disable HOST."""
    services.set_status(cloud.api, *services.get_by_host(cloud.api, HOST, COMPUTE), enabled=enabled)
    cloud.run()


def disabled_host(cloud: Cloud) -> str:
    """Create a server on HOST and disable the host."""
    on_host(cloud, networks="none")
    set_enabled(cloud, enabled=False)
    return ""


def drain_disabled_host(cloud: Cloud, _server: str) -> None:
    """Ask for a drain of HOST."""
    with preserved():
        move_batches.start(cloud.api, service_context(), HOST, "drain")
