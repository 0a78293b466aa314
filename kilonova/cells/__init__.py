"""Cells: the cell registry, access to the cell databases, and routing of messages to cells."""
