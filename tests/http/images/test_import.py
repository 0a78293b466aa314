"""The image service downloads nothing."""

from __future__ import annotations

from typing import Any

import pytest


@pytest.mark.parametrize("method", ["web-download", "glance-download"])
def test_an_import_from_a_url_is_refused_with_advice(demo: Any, method: str) -> None:
    path = "/v2/images/" + demo.ok("POST", "/v2/images", {"disk_format": "raw", "container_format": "bare"})["id"]
    status, body = demo.call("POST", f"{path}/import", {"method": {"name": method, "uri": "http://127.0.0.1:1/x"}})
    assert (status, "web_download = false" in body["message"]) == (400, True)
    assert demo.get(path)["status"] == "queued"
