"""Prometheus metrics of an agent."""

from __future__ import annotations

from typing import Final

from kilonova.core.metrics import Metric

HEARTBEAT_AGE: Final = Metric(
    "kilonova_agent_heartbeat_age_seconds",
    "gauge",
    "Seconds since a conductor last acknowledged a heartbeat of the agent, or else since the agent's start.",
)
COMMANDS: Final = Metric("kilonova_agent_commands", "gauge", "Commands that the agent has accepted and not finished.")

METRICS: Final = (HEARTBEAT_AGE, COMMANDS)
