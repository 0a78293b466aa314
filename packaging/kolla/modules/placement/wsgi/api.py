"""The Placement API."""

from kilonova.wsgi.placement import application

__all__ = ["application"]
