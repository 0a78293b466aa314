"""Helpers that read the current values of Prometheus metrics."""

from __future__ import annotations

from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from kilonova.http.transport import WsgiTransport


def read_samples(meters: Any) -> dict[tuple[str, str], float]:
    """Return the value of every sample, keyed by name and label values (without the process label)."""
    status, _, body = WsgiTransport(meters).send("GET", "http://h/metrics", {}, None)
    assert status == 200
    return values(body.decode())


def values(text: str) -> dict[tuple[str, str], float]:
    return {
        (sample.name, " ".join(value for name, value in sample.labels.items() if name != "pid")): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
