"""Environment variables that run a process with a shifted clock, using libfaketime."""

from __future__ import annotations

from pathlib import Path

FAKETIME = next(iter(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), None)
WITH_FAKETIME = {
    "LD_PRELOAD": str(FAKETIME),
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # or else threads that wait for the GIL spin
    "PYTHONPATH": str(Path(__file__).parents[1] / "support/faketime"),
}
