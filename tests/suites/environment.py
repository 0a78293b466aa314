"""The environment variables with which outside suites and clients run."""

from __future__ import annotations

import os
from pathlib import Path


def guarded(**more: str | Path) -> dict[str, str]:
    """Return this process's environment without the user's cloud settings, and with `netguard` enabled."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("OS_", "PYTHON"))}
    added = {"PYTHONPATH": Path(__file__).with_name("netguard"), "PYTHONWARNINGS": "ignore", **more}
    return kept | {name: str(value) for name, value in added.items()}
