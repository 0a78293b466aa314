"""Tests of the operator's host. They need root; `make guests-system` runs them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture(scope="session")
def qemu_cache(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Shared by all hosts, so that libvirt probes QEMU once."""
    return tmp_path_factory.mktemp("qemu-cache")


@pytest.fixture(scope="module", autouse=True)
def umask_of_the_unit() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)
