"""The settings of the workflow engine."""

from __future__ import annotations

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class EngineSettings:
    """Limits and intervals (in seconds) of the workflow engine.

    lease_s: how long a conductor owns its workflows without renewing its lease; several times renew_s.
    admit_s: how often a workflow that waits for evidence from hosts asks again.
    retain_s: how long ended workflows stay in the database.

    kept_runs: above this number of workflows, waiting workflows are unloaded from memory.
    unjournaled_s: how long a step may wait before the wait is written to the database; most steps finish sooner.
    """

    threads: int = 8
    lease_s: float = 15.0
    renew_s: float = 5.0
    poll_s: float = 2.0
    admit_s: float = 5.0
    sweep_s: float = 30.0
    prune_s: float = 300.0
    retain_s: float = 3600.0
    commands_per_agent: int = 500
    kept_runs: int = 500
    unjournaled_s: float = 1.0
