"""Selects hosts for the servers of one request in turn: filter, weigh, claim, and update the host states."""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from itertools import islice

import msgspec

from kilonova.clients.placement import ProviderUsage
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Selection
from kilonova.scheduler import group_policies
from kilonova.scheduler.candidates import VERSION, Candidates
from kilonova.scheduler.claim import ClaimAttempt, Claims
from kilonova.scheduler.decision_trace import MAX_SCORES, Trace
from kilonova.scheduler.host_state import HostState, add_servers, consume, host_names
from kilonova.scheduler.in_flight_claims import ClaimChange, DecisionClaims
from kilonova.scheduler.pipeline_stages import order_hosts, restrict_to_named_hosts, run_filters
from kilonova.scheduler.plugins import Filter, Weigher
from kilonova.scheduler.ranked_hosts import HostList, HostRechecker
from kilonova.scheduler.request import Request
from kilonova.scheduler.topology import limits_for, offer_of, requested_hardware
from kilonova.scheduler.weighing import Floats, Ranking

LOG = logging.getLogger(__name__)

Selections = tuple[tuple[Selection, ...], ...]


class _ProviderAllocation(msgspec.Struct, gc=False):
    resources: dict[str, int]


class _AllocationRequest(msgspec.Struct, gc=False):
    allocations: dict[str, _ProviderAllocation]


_decode_request = msgspec.json.Decoder(_AllocationRequest).decode


class FreeAmounts:
    """The free capacity by provider and resource class that remains while hosts are chosen for a batch of servers.

    usage: a function that returns a provider's usage by resource class. An omitted class counts as unlimited, because
    Placement checks that class at claim time.
    """

    def __init__(self, usage: Callable[[str], Mapping[str, ProviderUsage]]) -> None:
        self._usage = usage
        self._reserved: dict[tuple[str, str], int] = {}
        self._parsed: dict[str, list[tuple[tuple[str, str], int]]] = {}  # by the JSON of an allocation request

    def reserve(self, request: str) -> bool:
        """Reserve the amounts of an allocation request (JSON) if all are free; return whether they were."""
        amounts = self._parsed.get(request)
        if amounts is None:
            amounts = self._parsed[request] = [
                ((uuid, name), amount)
                for uuid, part in _decode_request(request).allocations.items()
                for name, amount in part.resources.items()
            ]
        if not all(self._fits(key, amount) for key, amount in amounts):
            return False
        for key, amount in amounts:
            self._reserved[key] = self._reserved.get(key, 0) + amount
        return True

    def _fits(self, key: tuple[str, str], amount: int) -> bool:
        usage = self._usage(key[0]).get(key[1])
        return usage is None or usage.used + self._reserved.get(key, 0) + amount <= usage.capacity


class HostSelector:
    """The host selection state of one request. Hosts are identified by their index in `states`."""

    def __init__(
        self,
        filters: Sequence[Filter],
        weighers: Sequence[Weigher],
        claims: Claims,
        in_flight: DecisionClaims,
        request: Request,
        states: list[HostState],
        candidates: Candidates,
        trace: Trace,
        start: HostList | None = None,
    ) -> None:
        """Set up host selection for a request.

        start: the cached host list that `states` and `candidates` come from, whose hosts are already filtered and
        weighed.
        """
        self._filters = filters
        self._weighers = weighers
        self._claims = claims
        self._in_flight = in_flight
        self._request = request
        self._states = states
        self._candidates = candidates
        self._trace = trace
        self._cached_hosts = start
        self._ranking: Ranking | None = None if start is None else start.ranking.copy()
        self._rechecker = None if start is None else HostRechecker(filters, request, start.activity, trace)
        self._winners: dict[str, int] = {}  # server to host
        self._refused: set[int] = set()  # hosts on which Placement refused a claim
        self._skip_filters = False
        self._order: list[int] = list(range(len(states)))  # hosts that passed the filters, best first
        self._ranked_for = ""  # the server for which `_order` was made
        self._applied: list[ClaimChange] = []  # changes by other decisions that `_states` include
        self._free_amounts: FreeAmounts | None = FreeAmounts(candidates.get_usage)  # None after `place_batch` failed
        self._hardware = requested_hardware(request.spec, request.settings)
        self._allocation_requests: dict[str, str] = {}  # server to the JSON that is claimed for it

    def place(self, server: str) -> bool:
        """Find and claim a host for one server; False when there is none."""
        trace, request = self._trace, self._request.placing(server)
        trace.next_round(server)
        with trace.timed("filters"):
            with self._in_flight.exclusive() as changes:
                self._apply_changes(changes)
            passing = self._filter(request)
        index = self._claim_best(server, request, passing)
        if index is None:
            LOG.debug("Unable to successfully claim against any host for server %s", server)
            return False
        self._consume(server, index)
        return True

    def _claim_best(self, server: str, request: Request, passing: list[int]) -> int | None:
        """Claim the best host that Placement accepts; return None if Placement rejects every host.

        After a rejection the other hosts are ranked again only if concurrent scheduling requests have changed host
        states.
        """
        trace, tried = self._trace, set[int]()
        while True:
            with trace.timed("weighers"):
                index = self._choose_host(request, passing, tried)
            if index is None:
                return None
            state = self._states[index]
            LOG.debug("Attempting to claim resources for server %s on %s", server, state.host)
            with trace.timed("claim"):
                taken = self._claims.claim_server(server, self._allocation_requests[server])
            trace.attempts.append(ClaimAttempt(server, index, state.host, taken))
            if taken:
                self._in_flight.confirm()
                return index
            self._in_flight.withdraw_pending()
            self._refused.add(index)
            tried.add(index)

    def _choose_host(
        self, request: Request, passing: list[int], tried: Container[int], free_amounts: FreeAmounts | None = None
    ) -> int | None:
        """Rank the hosts, and choose the best one that has an allocation candidate.

        Concurrent scheduling requests in this process are blocked meanwhile. Afterwards they count the server's
        resources as used on the chosen host.

        tried: hosts to skip.
        free_amounts: the free capacity from which the server's resources are reserved; a host without enough is
            skipped.
        """
        if not passing:
            return None
        with self._in_flight.exclusive() as changes:
            if self._apply_changes(changes) or self._ranked_for != request.server:
                self._order, self._ranked_for = self._rank(request, passing), request.server
            for index in self._move_rejected_last(self._order):
                state = self._states[index]
                if index in tried:
                    continue
                if state.uuid not in self._candidates:
                    LOG.debug("%s has no allocation candidate; it cannot be claimed", state.host)
                    continue
                if self._rechecker is not None and not self._rechecker.passes(index, state):
                    continue
                allocation_request = self._candidates.get_allocation_request(
                    state.uuid, offer_of(state, self._hardware)
                )
                if free_amounts is not None and not free_amounts.reserve(allocation_request):
                    continue
                self._allocation_requests[request.server] = allocation_request
                self._in_flight.add(state.uuid, request.spec.flavor)
                return index
        return None

    def _move_rejected_last(self, order: list[int]) -> list[int]:
        """Move the hosts on which Placement has already rejected a claim of this request to the end of the order."""
        return sorted(order, key=self._refused.__contains__) if self._refused else order

    def _apply_changes(self, changes: Sequence[ClaimChange]) -> bool:
        """Apply concurrent requests' claims to the host states and ranking; return whether a host changed."""
        if not changes:
            return False
        self._applied += changes
        index_of = {state.uuid: index for index, state in enumerate(self._states)}
        changed = False
        for provider, flavor, sign in changes:
            if (index := index_of.get(provider)) is not None:
                self._states[index] = add_servers(self._states[index], flavor, sign)
                if self._ranking is not None:
                    self._ranking.update(self._request, index, self._states[index])
                changed = True
        return changed

    def place_batch(self, servers: Sequence[str]) -> bool:
        """Choose hosts for several new servers and claim them all in one Placement call.

        If a server finds no host or Placement rejects the claim, restores the host states and returns False. The
        scheduler's usage data is then stale, so later calls return False at once. The caller must then place the
        servers one at a time.
        """
        if self._free_amounts is None:
            return False
        before = (list(self._states), self._request, self._order, dict(self._winners), dict(self._trace.winners))
        self._applied = []
        chosen: dict[str, int] = {}
        for server in servers:
            request = self._request.placing(server)
            self._trace.next_round(server)
            with self._trace.timed("filters"):
                passing = self._filter(request)
            with self._trace.timed("weighers"):
                index = self._choose_host(request, passing, (), self._free_amounts)
            if index is None:
                break
            self._consume(server, index)
            chosen[server] = index
        if len(chosen) == len(servers) and self._claim_batch(chosen):
            return True
        self._in_flight.withdraw_pending()
        self._states[:], self._request, self._order, self._winners, self._trace.winners = before
        self._ranking, self._ranked_for, self._free_amounts = None, "", None
        self._apply_changes(list(self._applied))
        return False

    def _claim_batch(self, chosen: Mapping[str, int]) -> bool:
        requests = {server: self._allocation_requests[server] for server in chosen}
        LOG.debug("Attempting to claim resources for %d servers at once", len(requests))
        with self._trace.timed("claim"):
            if not self._claims.claim_servers(requests):
                return False
        self._in_flight.confirm()
        self._trace.attempts += [
            ClaimAttempt(server, index, self._states[index].host, True) for server, index in chosen.items()
        ]
        return True

    def _filter(self, request: Request) -> list[int]:
        """Return the hosts that pass the filters.

        For a request's second and later servers, only the filters whose result can change (`once=False`) run again.
        """
        if self._cached_hosts is not None and not self._winners:
            self._cached_hosts.record_in(self._trace)
            passing = self._cached_hosts.filtered.passing
        else:
            passing = self._run_filters(request)
        if not self._winners:
            self._check_limit(passing)
        if LOG.isEnabledFor(logging.DEBUG):
            LOG.debug("Filtered %s", host_names(self._states[index] for index in passing))
        return passing

    def _check_limit(self, passing: Sequence[int]) -> None:
        """Raise NoValidHost if a request with related hosts needs the candidates beyond its limit."""
        related, needed = self._trace.limited_for, len(self._trace.servers) + self._request.settings.max_attempts - 1
        if related is not None and not related.are_enough([self._states[index].host for index in passing], needed):
            raise NoValidHost(reason="Too few hosts within the limit of candidates pass the filters.")

    def _run_filters(self, request: Request) -> list[int]:
        passing = self._order
        if not self._winners:
            passing, self._skip_filters = restrict_to_named_hosts(request, self._states, passing, self._trace)
        filters = self._filters
        if self._skip_filters and not (filters := group_policies.get_enforcing_filters(request.group, filters)):
            return passing
        if self._winners:
            filters = [row for row in filters if not row.once]
        return run_filters(filters, request, self._states, passing, self._trace)

    def _rank(self, request: Request, passing: list[int]) -> list[int]:
        if self._ranking is None:
            self._ranking = Ranking(self._weighers, request, self._states)
        scores, parts = self._ranking.compute_scores(passing)
        order = order_hosts(passing, scores, request.settings)
        if not self._winners:
            self._record_scores(passing, scores, parts)
        return order

    def _record_scores(self, passing: list[int], scores: Floats, parts: Floats) -> None:
        ranking = self._ranking
        if ranking is None:
            return
        self._trace.weighers = tuple(row.name for row in ranking.weighers)
        best = (-scores).argsort(kind="stable")[:MAX_SCORES].tolist()
        self._trace.scores = [
            (self._states[passing[place]].host, float(scores[place]), tuple(parts[:, place].tolist())) for place in best
        ]
        if LOG.isEnabledFor(logging.DEBUG):
            for number, row in enumerate(ranking.weighers):
                raw = ranking.raw[number, passing[:MAX_SCORES]].tolist()
                LOG.debug(
                    "%s: raw %s, normalised and multiplied %s", row.name, raw, parts[number, :MAX_SCORES].tolist()
                )
            weighed = (f"WeighedHost [host: {host}, weight: {total}]" for host, total, _ in self._trace.scores)
            LOG.debug("Weighed [%s]", ", ".join(weighed))

    def _consume(self, server: str, index: int) -> None:
        state = self._states[index]
        LOG.debug(
            "Selected host: (%s, %s) ram: %dMB disk: %dMB io_ops: %d instances: %d",
            state.host,
            state.node,
            state.free_ram_mb,
            state.free_disk_mb,
            state.num_io_ops,
            state.num_instances,
        )
        self._winners[server] = index
        self._trace.winners[server] = state.host
        self._states[index] = consume(state, self._request.spec.flavor, self._hardware)
        self._request = self._request.placed(server, state.host)
        if self._ranking is not None:
            self._ranking.update(self._request, index, self._states[index])

    def build_selections(self, servers: Sequence[str], *, alternates: bool) -> Selections:
        """Return each server's host followed by its alternates: up to `max_attempts` - 1 unused hosts of its cell."""
        max_alternates = self._request.settings.max_attempts - 1 if alternates else 0
        order = self._order_for_alternates(servers[-1]) if max_alternates > 0 else []
        by_cell: dict[str, tuple[Selection, ...]] = {}
        selections = []
        for server in servers:
            winner = self._build_selection(self._winners[server], self._allocation_requests[server])
            cell = winner.cell_uuid
            if cell not in by_cell:
                spare = islice(self._iter_alternates(order, cell), max_alternates)
                by_cell[cell] = tuple(self._build_selection(index) for index in spare)
            selections.append((winner, *by_cell[cell]))
        self._trace.alternates = tuple(dict.fromkeys(row.host for rows in selections for row in rows[1:]))
        return tuple(selections)

    def _order_for_alternates(self, last: str) -> list[int]:
        """Return the hosts from which alternates are chosen, best first.

        If the request had several servers, the hosts are filtered and weighed again first.
        """
        if len(self._winners) == 1:
            return self._order
        self._trace.next_round(last)
        return self._rank(self._request, self._filter(self._request.placing(last)))

    def _iter_alternates(self, order: Sequence[int], cell: str) -> Iterator[int]:
        """Yield, in the given order, the cell's hosts that have an allocation candidate and were not selected."""
        winners = frozenset(self._winners.values())
        for index in order:
            row = self._states[index].row
            if index in winners or row.cell_uuid != cell or row.uuid not in self._candidates:
                continue
            if self._rechecker is None or self._rechecker.passes(index, self._states[index]):
                yield index

    def _build_selection(self, index: int, claimed: str = "") -> Selection:
        """Build the `Selection`, the scheduler's result for one host.

        index: the host's position in the list of host states.
        claimed: the allocation request that was claimed on the host. An alternate host has no claim, so its allocation
            request is taken from the candidates.
        """
        state = self._states[index]
        zones = state.metadata("availability_zone")
        return Selection(
            host=state.host,
            node=state.node,
            provider_uuid=state.uuid,
            cell_uuid=state.cell_uuid,
            allocation_request=claimed
            or self._candidates.get_allocation_request(state.uuid, offer_of(state, self._hardware)),
            allocation_request_version=VERSION,
            availability_zone=min(zones) if zones else self._request.settings.default_availability_zone,
            limits=limits_for(state, self._hardware),
        )
