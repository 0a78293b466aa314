"""Schema revisions of the embedded image service."""
