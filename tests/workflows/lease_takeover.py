"""A test helper that simulates another conductor taking over the running workflows."""

from __future__ import annotations

from tests.workflows.cloud import Cloud


def take_over_workflows(cloud: Cloud) -> None:
    """Raise the epoch of all running workflows, as if another conductor had adopted and released them."""
    for database, tables in cloud.databases():
        with database.write() as connection:
            connection.execute(
                tables.workflows.update()
                .where(tables.workflows.c.state == "running")
                .values(owner=None, epoch=tables.workflows.c.epoch + 1)
            )
