"""Maintenance of the Placement database: import from OpenStack Placement, status and integrity checks."""
