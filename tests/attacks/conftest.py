"""Fixtures for the security tests: a complete cloud and its accounts."""

from __future__ import annotations

from tests.http.compute.conftest import admin, alt, cloud, demo, reader, server, state_dir, transport

__all__ = ["admin", "alt", "cloud", "demo", "reader", "server", "state_dir", "transport"]
