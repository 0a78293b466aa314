"""Explains and records scheduling decisions."""
