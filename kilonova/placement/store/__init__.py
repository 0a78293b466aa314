"""Placement's database layer: tables, queries, write transactions and the snapshot cache."""
