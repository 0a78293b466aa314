"""Adopts the guests of a host from nova-compute while they run, and gives them back."""
