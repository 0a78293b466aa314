"""Metric values, for several test modules."""

from __future__ import annotations

from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from kilonova.http.transport import WsgiTransport


def look(meters: Any) -> dict[tuple[str, str], float]:
    """(name, values of labels but the process's) to value of every sample."""
    status, _, body = WsgiTransport(meters).send("GET", "http://h/metrics", {}, None)
    assert status == 200
    return values(body.decode())


def values(text: str) -> dict[tuple[str, str], float]:
    return {
        (sample.name, " ".join(value for name, value in sample.labels.items() if name != "pid")): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
