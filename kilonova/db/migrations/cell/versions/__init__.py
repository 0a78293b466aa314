"""Schema revisions of the cell databases."""
