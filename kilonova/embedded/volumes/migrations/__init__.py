"""Alembic migrations of the embedded volume service's database schema."""
