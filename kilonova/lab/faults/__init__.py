"""Faults on demand: their kinds, the faults that are set, and their effects on APIs, commands and hosts."""
