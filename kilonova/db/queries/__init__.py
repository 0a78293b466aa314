"""Queries of the API database and the cell databases, one module per resource or topic."""
