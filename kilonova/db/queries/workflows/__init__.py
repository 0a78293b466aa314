"""Queries of the workflow journal."""
