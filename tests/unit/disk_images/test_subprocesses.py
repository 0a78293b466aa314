"""Running other programs."""

import os

import pytest

from kilonova.disk_images import subprocesses


@pytest.mark.integration
def test_output_is_read_also_on_a_python_without_memfd_create(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    assert subprocesses.run("echo", "hello") == b"hello\n"
