"""Shares the host choices of concurrent scheduling decisions in one process before Placement reflects them.

Concurrent decisions get the same free amounts from Placement, and would all choose the same best host. So each decision
publishes its choice here before it claims. The other decisions subtract the choice from their host states, and add it
back if the claim fails.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.core.scheduling.request_spec import FlavorSpec

ClaimChange = tuple[str, FlavorSpec, int]
"""Resource provider, flavor, and 1 for a server that was chosen for it or -1 for one that was withdrawn."""


class InFlightClaims:
    """The claims of all scheduling decisions that are running in this process. Thread-safe."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.running: set[DecisionClaims] = set()

    @contextmanager
    def track_decision(self) -> Iterator[DecisionClaims]:
        """Register a running scheduling request during the block, and yield the object that tracks its claims.

        Enter the block before querying Placement. An exception withdraws all claims of the request.
        """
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
    """The in-flight claims of one scheduling request, which concurrent requests in this process can see.

    changes: claims and withdrawals by other requests that this request has not applied yet.
    pending: this request's claims that are not in Placement yet.
    """

    def __init__(self, in_flight: InFlightClaims) -> None:
        self._in_flight = in_flight
        self.changes: list[ClaimChange] = []
        self.pending: list[tuple[str, FlavorSpec]] = []
        self._confirmed: list[tuple[str, FlavorSpec]] = []

    @contextmanager
    def exclusive(self) -> Iterator[list[ClaimChange]]:
        """Block concurrent scheduling requests in this process for the duration of the `with` block.

        Yields the host claims that those requests have made or withdrawn since the previous call.
        """
        with self._in_flight.lock:
            changes, self.changes = self.changes, []
            yield changes

    def add(self, provider: str, flavor: FlavorSpec) -> None:
        """Show concurrent requests a claim that is about to be sent to Placement. Call only inside `exclusive`."""
        self.pending.append((provider, flavor))
        self._publish([(provider, flavor, 1)])

    def confirm(self) -> None:
        """Mark the pending claims as stored in Placement, where later scheduling requests will see them."""
        with self._in_flight.lock:
            self._confirmed += self.pending
            self.pending = []

    def withdraw_pending(self) -> None:
        """Withdraw the claims that Placement refused."""
        with self._in_flight.lock:
            self._publish([(provider, flavor, -1) for provider, flavor in self.pending])
            self.pending = []

    def withdraw_all(self) -> None:
        """Withdraw all in-flight claims of this scheduling request, even those that Placement has accepted."""
        with self._in_flight.lock:
            self._publish([(provider, flavor, -1) for provider, flavor in (*self.pending, *self._confirmed)])
            self.pending, self._confirmed = [], []

    def _publish(self, changes: list[ClaimChange]) -> None:
        for other in self._in_flight.running:
            if other is not self:
                other.changes += changes
