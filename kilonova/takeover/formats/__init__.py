"""Converts between the documents of Nova's databases and Kilonova's, in both directions."""
