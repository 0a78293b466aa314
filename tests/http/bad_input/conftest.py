"""Fixtures for the invalid-input tests: an all-in-one cloud, and a check that no test logs an error."""

from __future__ import annotations

import logging
from collections.abc import Iterator

import pytest

from tests.http.compute.conftest import admin, alt, cloud, demo, state_dir, transport

__all__ = ["admin", "alt", "cloud", "demo", "state_dir", "transport"]


NO_HOST = "Failed to schedule instances "
"""Prefix of the log line for a server that could not be scheduled, which is not a bug."""


class ErrorLogCollector(logging.Handler):
    """A log handler that collects error messages, except those that start with `NO_HOST`."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.texts: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if not text.startswith(NO_HOST):
            self.texts.append(f"{record.name}: {text}")


@pytest.fixture(autouse=True)
def no_errors_in_the_log(cloud: object) -> Iterator[None]:
    errors = ErrorLogCollector()
    logging.getLogger().addHandler(errors)
    yield
    logging.getLogger().removeHandler(errors)
    assert errors.texts == []
