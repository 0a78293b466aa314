"""The Alembic revisions of Placement's database."""
