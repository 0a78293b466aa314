"""The names of the metrics that hosts report, which are those of Nova's monitor `cpu.virt_driver`."""

from __future__ import annotations

from typing import Final

CPU_STATES: Final = ("user", "kernel", "idle", "iowait")
METRIC_NAMES: Final = (
    "cpu.frequency",
    *(f"cpu.{state}.time" for state in CPU_STATES),
    *(f"cpu.{state}.percent" for state in CPU_STATES),
    "cpu.percent",
)
