"""Assembles the all-in-one cloud of `kilonova up`."""
