"""Kilonova: an OpenStack-compatible compute control plane."""

__version__ = "0.2.0"
