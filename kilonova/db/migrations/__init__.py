"""Alembic migrations of the API database and the cell databases."""
