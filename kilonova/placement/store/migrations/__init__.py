"""Alembic migrations of Placement's database."""
