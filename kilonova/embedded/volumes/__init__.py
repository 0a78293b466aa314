"""The embedded volume service, with Cinder's v3 API."""
