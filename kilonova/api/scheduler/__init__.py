"""Kilonova's own scheduler API: scheduling decisions, dry runs, host drains and server timelines."""
