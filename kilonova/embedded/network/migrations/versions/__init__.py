"""Schema revisions of the embedded network service."""
