"""Schema revisions of the API database."""
