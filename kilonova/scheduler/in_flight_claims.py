"""Hosts that running decisions of this process have chosen, before Placement's answers show the allocations.

Decisions that run at the same time get the same free amounts from Placement, and would all choose the same best host.
So each decision adds its choice here before it claims. The others subtract it from their host states, and add it again
if the claim fails.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.core.scheduling.request_spec import FlavorSpec

Change = tuple[str, FlavorSpec, int]
"""Resource provider, flavor, and 1 for a server that was chosen for it or -1 for one that was withdrawn."""


class InFlightClaims:
    """The claims of all running decisions. Safe from any thread."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.running: set[DecisionClaims] = set()

    @contextmanager
    def decision(self) -> Iterator[DecisionClaims]:
        """The claims of one decision; enter before asking Placement. An exception withdraws all of them."""
        claims = DecisionClaims(self)
        with self.lock:
            for other in self.running:
                claims.changes += [(provider, flavor, 1) for provider, flavor in other.pending]
            self.running.add(claims)
        try:
            yield claims
        except BaseException:
            claims.withdraw_all()
            raise
        finally:
            with self.lock:
                self.running.discard(claims)


class DecisionClaims:
    """The claims of one decision. Others get them as changes.

    changes: by other decisions, not yet applied by this one. pending: added here and not yet claimed in Placement.
    """

    def __init__(self, in_flight: InFlightClaims) -> None:
        self._in_flight = in_flight
        self.changes: list[Change] = []
        self.pending: list[tuple[str, FlavorSpec]] = []
        self._confirmed: list[tuple[str, FlavorSpec]] = []

    @contextmanager
    def exclusive(self) -> Iterator[list[Change]]:
        """Lock out the other decisions for the block; yields their changes since the last time."""
        with self._in_flight.lock:
            changes, self.changes = self.changes, []
            yield changes

    def add(self, provider: str, flavor: FlavorSpec) -> None:
        """Add a claim that is about to be made. Only within `exclusive`."""
        self.pending.append((provider, flavor))
        self._publish([(provider, flavor, 1)])

    def confirm(self) -> None:
        """The pending claims are in Placement now, whose answers show them to decisions that begin later."""
        with self._in_flight.lock:
            self._confirmed += self.pending
            self.pending = []

    def withdraw_pending(self) -> None:
        """Withdraw the claims that Placement refused."""
        with self._in_flight.lock:
            self._publish([(provider, flavor, -1) for provider, flavor in self.pending])
            self.pending = []

    def withdraw_all(self) -> None:
        """Withdraw all claims, confirmed ones too."""
        with self._in_flight.lock:
            self._publish([(provider, flavor, -1) for provider, flavor in (*self.pending, *self._confirmed)])
            self.pending, self._confirmed = [], []

    def _publish(self, changes: list[Change]) -> None:
        for other in self._in_flight.running:
            if other is not self:
                other.changes += changes
