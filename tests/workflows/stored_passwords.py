"""Test helpers that read stored workflow parameters, to check how admin passwords are stored."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.core.server import Server
from kilonova.db import api_schema, cell_schema
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable


def finish(cloud: Cloud) -> Server:
    cloud.run()
    (server,) = assert_stable(cloud).values()
    return server


def stored(cloud: Cloud) -> list[str]:
    """Parameters of the workflows that are under way, in the API database and in the cell."""
    found: list[str] = []
    for name, table in (("api", api_schema.workflows), ("cell1", cell_schema.workflows)):
        with cloud.files[name].read() as connection:
            found += connection.execute(sa.select(table.c.params)).scalars()
    return [text for text in found if text != "{}"]
