"""Alembic migrations of the embedded network service's database schema."""
