"""Schema revisions of the embedded identity service."""
