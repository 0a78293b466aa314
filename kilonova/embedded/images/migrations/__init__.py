"""Alembic migrations of the embedded image service's database schema."""
