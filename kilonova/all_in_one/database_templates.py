"""Empty SQLite databases, which a process builds once and copies for each new cloud."""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path
from typing import Final

from kilonova.db import api_schema, cell_schema
from kilonova.embedded.identity import tables as identity
from kilonova.embedded.images import tables as images
from kilonova.embedded.network import tables as network
from kilonova.embedded.volumes import tables as volumes
from kilonova.placement.store import db_sync
from kilonova.placement.store import schema as placement_schema
from kilonova.sql import migrate

SCHEMAS: Final = {
    "api": (api_schema.metadata, "kilonova.db.migrations.api", None),
    "cell": (cell_schema.metadata, "kilonova.db.migrations.cell", None),
    "placement": (placement_schema.metadata, db_sync.REVISIONS, db_sync.insert_initial_rows),
    "identity": (identity.metadata, "kilonova.embedded.identity.migrations", None),
    "images": (images.metadata, "kilonova.embedded.images.migrations", None),
    "network": (network.METADATA, "kilonova.embedded.network.migrations", None),
    "volumes": (volumes.METADATA, "kilonova.embedded.volumes.migrations", None),
}


def create_missing(path: Path, schema: str, *, durable: bool) -> None:
    """Create an SQLite file from the schema's template, unless it exists.

    durable: sync the file to disk. Raises OSError.
    """
    if path.exists() or path.with_name(f"{path.name}-wal").exists():
        return
    draft = path.with_name(f".{path.name}.new")
    with draft.open("wb") as file:
        file.write(_build_template(schema))
        if durable:
            file.flush()
            os.fsync(file.fileno())
    draft.rename(path)


@cache
def _build_template(schema: str) -> bytes:
    return migrate.build_template(*SCHEMAS[schema])
