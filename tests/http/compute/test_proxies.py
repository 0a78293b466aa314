"""Proxy operations for other services return 404 after their last declared microversion."""

from __future__ import annotations

import re

from kilonova.api.compute import proxies
from kilonova.http.operation_discovery import collect_operations
from kilonova.http.versions import format_version, parse
from tests.support.compute_client import ComputeClient


def test_a_proxied_operation_is_not_found_after_its_last_version(demo: ComputeClient) -> None:
    rows = collect_operations(proxies)
    assert rows
    for op in rows:
        major, minor = parse(op.until or "")
        body = {op.action: None} if op.action else {} if op.method in ("POST", "PUT") else None
        path = re.sub(r"\{.*?\}", "1", op.path)
        after = format_version((major, minor + 1))
        message = demo.at(after).refused(404, op.method, path, body)
        name = op.action or f"{op.method} {op.path}"
        assert message == f"{name} does not exist at microversion {after}. It exists up to {op.until}."
