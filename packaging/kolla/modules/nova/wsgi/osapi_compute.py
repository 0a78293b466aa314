"""The Compute API."""

from kilonova.wsgi.compute import application

__all__ = ["application"]
