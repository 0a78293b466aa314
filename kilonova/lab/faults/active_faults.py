"""The registry of one cloud's injected faults. It is in memory only, so a restart or a reset clears it."""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Mapping
from typing import Any, Final
from weakref import WeakSet

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, NotFound
from kilonova.lab.faults.kinds import FaultKind

LOG = logging.getLogger(__name__)

MAX_FAULTS: Final = 1000


class FaultNotFound(NotFound):
    code, message = "fault_not_found", "There is no fault {fault}. It may be used up or removed."


class FaultLimitExceeded(Conflict):
    code, message = "too_many_faults", "A cloud can have {most} faults at a time. Remove some first."


@dataclass(eq=False)
class Fault:
    """An injected fault, such as a failing API call or a slow driver operation.

    parameters: the fault's parameters, as shown to the user.
    selectors: the same parameters, normalized for matching against API calls and driver operations.
    removed: True once the user has removed the fault; operations that it delays then continue.
    """

    id: int
    kind: FaultKind
    parameters: Mapping[str, Any]
    selectors: Mapping[str, Any]
    hits: int = 0
    removed: bool = False

    @property
    def remaining(self) -> int | None:
        """The number of times the fault will still trigger; None if unlimited."""
        return self.parameters["times"] - self.hits if "times" in self.parameters else None

    @property
    def description(self) -> str:
        """A sentence that describes the fault's effect."""
        return self.kind.describe(self.parameters)

    def matches(self, event: Mapping[str, Collection[str]]) -> bool:
        """Return whether this injected fault applies to an event, such as an API call or a driver operation.

        event: the event's values for the fault's parameters, by parameter name.
        """
        return all(self.selectors[name] in values for name, values in event.items() if name in self.selectors)


class ActiveFaults:
    """The thread-safe registry of a cloud's injected faults.

    all: the faults that are neither removed nor used up, oldest first; safe to read without a lock.
    """

    def __init__(self) -> None:
        self.all: tuple[Fault, ...] = ()
        self._lock = threading.Lock()
        self._last_id = 0
        self._in_effect: WeakSet[Fault] = WeakSet()  # also used-up ones, while they still delay something

    def add(self, kind: FaultKind, parameters: Mapping[str, Any], selectors: Mapping[str, Any]) -> Fault:
        """Register a new fault. Raises FaultLimitExceeded if there are MAX_FAULTS already."""
        with self._lock:
            if len(self.all) >= MAX_FAULTS:
                raise FaultLimitExceeded(most=MAX_FAULTS)
            self._last_id += 1
            fault = Fault(self._last_id, kind, parameters, selectors)
            self.all += (fault,)
            self._in_effect.add(fault)
        LOG.info("Fault %s is set: %r", fault.id, fault.description)
        return fault

    def remove(self, fault_id: str) -> None:
        """Remove a fault by its id. Raises FaultNotFound."""
        with self._lock:
            fault = next((fault for fault in self.all if str(fault.id) == fault_id), None)
            if fault is None:
                raise FaultNotFound(fault=fault_id)
            fault.removed = True
            self._drop(fault)

    def clear(self) -> None:
        """Remove all injected faults."""
        with self._lock:
            for fault in self._in_effect:
                fault.removed = True
            self.all = ()

    def list_by_kind(self, kind: FaultKind) -> list[Fault]:
        """Return the active faults of one kind."""
        return [fault for fault in self.all if fault.kind is kind]

    def trigger(self, kind: FaultKind, event: Mapping[str, Collection[str]]) -> Fault | None:
        """Return the oldest injected fault of this kind that applies to an event, such as an API call, or None.

        This counts toward the number of times that the fault may trigger.
        """
        with self._lock:
            fault = next((fault for fault in self.list_by_kind(kind) if fault.matches(event)), None)
            if fault is not None:
                fault.hits += 1
                if fault.remaining == 0:
                    self._drop(fault)
        return fault

    def _drop(self, fault: Fault) -> None:
        self.all = tuple(other for other in self.all if other is not fault)
