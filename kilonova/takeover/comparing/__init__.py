"""Compares the responses of Nova's APIs with those of Kilonova's on the copy."""
