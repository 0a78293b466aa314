"""Loading of what a service would otherwise load during its first requests, before it reports that it is ready."""

from __future__ import annotations

from importlib import import_module

from kilonova.http.auth import Auth, Authenticator


def load_for_requests(auth: Authenticator) -> None:
    """Load the libraries that validate tokens and request bodies."""
    import_module("jsonschema_rs")
    if isinstance(auth, Auth):
        auth.load()
