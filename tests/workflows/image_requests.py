"""Test helpers that request a snapshot or backup of a server. They return the server ID, as scenarios expect."""

from __future__ import annotations

from kilonova.compute.servers import snapshot
from kilonova.compute.servers.lookup import find
from kilonova.compute.servers.storage import volume_backed_snapshot
from kilonova.core.context import preserved
from tests.workflows.cloud import Cloud
from tests.workflows.scenarios import _request, call_use_case


def create_image(cloud: Cloud, server: str) -> str:
    """Ask for a snapshot."""
    with preserved():
        ctx = _request(cloud)
        found = find(cloud.api, ctx, server)
        take = volume_backed_snapshot.take if snapshot.is_volume_backed(cloud.api, found) else snapshot.take
        take(cloud.api, ctx, found, "picture", {})
    return server


def create_backup(cloud: Cloud, server: str) -> str:
    """Ask for a backup that replaces the one before."""
    call_use_case(cloud, server, snapshot.back_up, "backup", {}, "daily", 1)
    return server
