"""Alembic migrations of cell databases, including cell0."""
