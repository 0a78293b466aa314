"""Test helpers that set faults in a cloud, and run commands on it."""

from __future__ import annotations

from typing import Any

from kilonova.cmd.main import main
from tests.support.cloud import RunningCloud

LAB = "/lab"


def add_fault(cloud: RunningCloud, kind: str, **parameters: Any) -> int:
    """Set a fault; returns its id."""
    body = {"fault": {"kind": kind, **parameters}}
    return int(cloud.admin.ok("POST", "/faults", body, service=LAB, status=201)["fault"]["id"])


def clear_faults(cloud: RunningCloud) -> None:
    cloud.admin.ok("DELETE", "/faults", service=LAB, status=204)


def command(cloud: RunningCloud, *words: object) -> int:
    """Run `kilonova` on the cloud; returns the exit code."""
    return main([*map(str, words), "--state-dir", str(cloud.directory)])
