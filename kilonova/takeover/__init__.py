"""Copies the databases of OpenStack's Nova into Kilonova's and back. It does not import Nova."""
