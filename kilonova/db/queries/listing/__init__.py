"""Queries that list and search the servers of a cell."""
