"""Alembic migrations of the embedded identity service's database schema."""
