"""Fault injection: the kinds of faults, the active faults, and their effects on APIs, drivers and hosts."""
