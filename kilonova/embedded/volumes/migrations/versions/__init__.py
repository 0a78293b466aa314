"""Schema revisions of the embedded volume service."""
