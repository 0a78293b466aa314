"""Transient faults that the conductor must survive: in other services, the bus, the agent and the database.

Each is injected once, at one request, message, command or commit of a scenario. The integration tier tries a sample,
and the full tier tries each fault everywhere.
"""

from __future__ import annotations

from typing import Final

from tests.workflows.fault_injection import Findings, _assert_allowed_failure_state, _assert_carried_out
from tests.workflows.scenario_runner import FaultPoints, ScenarioRunner, callers
from tests.workflows.workflow_scenarios import Scenario

TRANSPORT_FAULTS: Final = {
    "request": ("done, but answered too late", "500", "403"),
    "message": ("lost", "doubled"),
    "command": ("agent killed",),
    "commit": ("done, but not confirmed", "rolled back"),
}
"""The faults of each kind of operation. Only request faults may fail an accepted action."""

_SCENARIO_CALLERS: Final = (
    "compute/",
    "workflows/engine/step_runner",
    "workflows/engine/journal",
    "workflows/engine/command",
    "agent/dispatch",
    "bus/dispatcher",
)
_PERIODIC_CALLERS: Final = ("agent/periodic", "compute/servers/external_events")


class TransportFault(FaultPoints):
    """Records a scenario's requests, messages, commands and commits, and injects fault `how` at the chosen one."""

    def __init__(self, kind: str = "", number: int = 0, how: str = "") -> None:
        super().__init__(repaired=kind in ("request", "commit"))
        self._chosen, self._how = (kind, number), how
        self.lost_wakeups = kind in ("message", "commit")
        self.occasions: dict[str, list[str]] = {one: [] for one in TRANSPORT_FAULTS}

    def transport_fault(self, kind: str, what: str) -> str:
        if not self.armed or self.fired:
            return ""
        stack = [caller for caller in callers() if not caller.startswith("clients/")]
        if any(one.startswith(_PERIODIC_CALLERS) for one in stack) or not any(
            one.startswith(_SCENARIO_CALLERS) for one in stack
        ):
            return ""
        self.occasions[kind].append(f"{what} in {stack[0]}".strip())
        self.fired = (kind, len(self.occasions[kind])) == self._chosen
        return self._how if self.fired else ""


def _select_faults(kind: str, occasions: int, everywhere: bool) -> list[tuple[int, str]]:
    """Return the (occasion number, fault) pairs to test. A sample has each fault once, spread over the scenario."""
    ways = TRANSPORT_FAULTS[kind]
    if everywhere:
        return [(number, how) for number in range(1, occasions + 1) for how in ways]
    return [(1 + occasions * index // (len(ways) + 1), how) for index, how in enumerate(ways, 1) if occasions]


def inject_transport_faults(runner: ScenarioRunner, scenario: Scenario, *, everywhere: bool) -> int:
    """Run a scenario repeatedly, with one transport fault each time. Returns the number of faults."""
    runner.plain(scenario)  # clients ask for some things only the first time
    findings, made = Findings(scenario), 0
    # One run can have a request that the others lack, for example when an entry of a client's cache expires.
    runs = [(counting, runner.run(scenario, counting)) for counting in (TransportFault(), TransportFault())]
    counting, plain = min(runs, key=lambda run: len(run[0].occasions["request"]))
    for kind, occasions in counting.occasions.items():
        for number, how in _select_faults(kind, len(occasions), everywhere):
            if how == "403" and occasions[number - 1].startswith("DELETE http://images/"):
                continue  # the answer for an image that its user has protected, which is to stay
            with findings.after(f"{kind} {number} ({occasions[number - 1]}) {how}"):
                faults = TransportFault(kind, number, how)
                result = runner.run(scenario, faults, failed=kind == "request")
                assert faults.fired, "the fault was not made"
                made += 1
                if kind == "request":
                    _assert_allowed_failure_state(scenario, result)
                elif result.server == plain.server:  # else its user has not learnt the id of the new server
                    _assert_carried_out(result, plain)
    findings.report()
    return made
