"""Temporary folders for test databases that are closed, and therefore synced, very often."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from pathlib import Path


def create_fast_temp_folder() -> Path:
    """Create a temporary folder, in /dev/shm if available, so that frequent fsyncs are cheap."""
    memory = Path("/dev/shm")
    folder = Path(tempfile.mkdtemp(prefix="kilonova-test-", dir=memory if memory.is_dir() else None))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder
