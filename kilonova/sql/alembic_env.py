"""The common part of every alembic `env.py`: runs revisions on the connection that `sql.migrate` passes.

Imported only by those `env.py` files, that is, by alembic.
"""

from __future__ import annotations

from typing import Any, Literal

import sqlalchemy as sa
from alembic import context

from kilonova.sql import types

_NAMED = {id(getattr(types, name)): name for name in ("Timestamp", "LongText", "Json", "Uuid", "BigId")}


def run(metadata: sa.MetaData) -> None:
    """Run the requested alembic command; `metadata` has the table definitions to compare with."""
    connection = context.config.attributes["connection"]
    context.configure(
        connection=connection,
        target_metadata=metadata,
        include_object=lambda item, *_: types.exists_in_dialect(item, connection.dialect.name),
        render_as_batch=True,  # SQLite cannot alter most of a table: alembic copies it instead
        render_item=_render_type,
        user_module_prefix="types.",
    )
    with context.begin_transaction():
        context.run_migrations()


def _render_type(kind: str, item: Any, _context: Any) -> str | Literal[False]:
    """Write column types of `sql.types` by name in a generated revision; False leaves other items to alembic."""
    name = _NAMED.get(id(item)) if kind == "type" else None
    return f"types.{name}" if name else False
