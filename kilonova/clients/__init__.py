"""HTTP clients for Placement and the other OpenStack services."""
