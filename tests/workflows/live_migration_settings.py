"""Shared by the live migration tests: a destination host, a link that never converges, and a status helper."""

from __future__ import annotations

from kilonova.db.queries import migrations
from kilonova.virt.simulated.settings import MigrationLink
from tests.workflows.cloud import Cloud

OTHER = "sim-0002"
ENDLESS = MigrationLink(speed=8, dirty_rate=8)


def status(cloud: Cloud, server: str) -> str:
    with cloud.files["cell1"].read() as connection:
        return migrations.list_page(connection, {"instance_uuid": server}, None, 1)[0].status
