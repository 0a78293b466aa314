"""Helpers that log to a temporary file and read it back."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.conf.load import load
from kilonova.core import log
from kilonova.core.context import preserved


@pytest.fixture(autouse=True)
def _root_logger() -> Iterator[None]:
    root = logging.getLogger()
    before, level = list(root.handlers), root.level
    levels = {name: logging.getLogger(name).level for name in ("urllib3", "keystonemiddleware", "sqlalchemy")}
    with preserved():
        yield
    for handler in list(root.handlers):
        root.removeHandler(handler)
        handler.close()
    for handler in before:
        root.addHandler(handler)
    root.setLevel(level)
    for name, old in levels.items():
        logging.getLogger(name).setLevel(old)
    logging.captureWarnings(False)


def written(tmp_path: Path, **options: Any) -> Path:
    """Set up logging to a file, and return its path."""
    path = tmp_path / "x.log"
    log.setup(load(overrides={"log_file": str(path), **options}, warn=False), "kilonova")
    return path


def text_of(path: Path) -> str:
    """Return the log's text so far; lines below ERROR are buffered briefly by the writer."""
    for handler in logging.getLogger().handlers:
        handler.flush()
    return path.read_text()
