"""Running other programs."""

import os

from kilonova.disk_images import subprocesses


def test_output_is_read_also_on_a_python_without_memfd_create(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    assert subprocesses.run("echo", "hello") == b"hello\n"
