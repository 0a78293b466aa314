"""Fills new databases of Nova and Placement from Kilonova's."""
