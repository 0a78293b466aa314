"""The metadata service."""

from kilonova.wsgi.metadata import application

__all__ = ["application"]
