"""Lease takeover, for several test modules."""

from __future__ import annotations

from tests.workflows.cloud import Cloud


def rob(cloud: Cloud) -> None:
    """Another conductor adopted what this one has in hand, and lets it go again."""
    for database, tables in cloud.databases():
        with database.write() as connection:
            connection.execute(
                tables.workflows.update()
                .where(tables.workflows.c.state == "running")
                .values(owner=None, epoch=tables.workflows.c.epoch + 1)
            )
