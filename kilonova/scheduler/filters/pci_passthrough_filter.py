"""PciPassthroughFilter: the host has free PCI devices for the flavor's aliases and the requested ports."""

from __future__ import annotations

from kilonova.core.scheduling.host_fit import Fitted, HardwareRequest
from kilonova.scheduler.host_state import HostState, fit_guest
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail


def _prepare(request: Request) -> Check | None:
    hardware = HardwareRequest(None, request.spec.pci_requests)
    if not hardware:
        return None

    def check(state: HostState) -> Verdict:
        if not state.room.pools:
            return fail("it has no free PCI device")
        result, _ = fit_guest(state, hardware)
        return PASS if isinstance(result, Fitted) else fail(result.reason, *result.numbers)

    return check


FILTER = Filter("PciPassthroughFilter", _prepare, once=False)
