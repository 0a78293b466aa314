"""Keeps Kilonova's copy of Nova's side up to date while both run."""
