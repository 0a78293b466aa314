"""Ranks hosts by the weighers' raw weights, which are normalised and multiplied here for all weighers alike.

Each weigher's weights are scaled to 0…1 between its minimum and maximum: the fixed ones if it has any (weights outside
are clamped), else the smallest and largest weight of the hosts. If both are equal, all hosts get 0. RAM, CPU, disk and
I/O weighers have a fixed minimum of 0, so equal positive weights give 1. A host's score is the sum of multiplier ×
scaled weight. Hosts with equal scores keep their order.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from copy import copy
from typing import TYPE_CHECKING, TypeAlias

from kilonova.core import lazy_imports
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.scheduler.aggregate_values import aggregate_override
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugin_errors import as_no_valid_host
from kilonova.scheduler.plugins import Weigher
from kilonova.scheduler.request import Request
from kilonova.scheduler.settings import SchedulerSettings

with lazy_imports.postpone():
    import numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

Floats: TypeAlias = "npt.NDArray[np.float64]"
Indices: TypeAlias = "npt.NDArray[np.intp]"


def normalise(raw: Floats, minimum: Floats, maximum: Floats) -> Floats:
    """Scale each row of `raw` (weighers × hosts) to 0…1. minimum, maximum: fixed ends per row, or nan."""
    return _scale(raw, *_compute_bounds(raw, minimum, maximum))


def _compute_bounds(raw: Floats, minimum: Floats, maximum: Floats) -> tuple[Floats, Floats]:
    """Return the minimum and maximum between which each row is scaled."""
    low = np.where(np.isnan(minimum), np.fmin(raw.min(axis=1), maximum), minimum)
    high = np.where(np.isnan(maximum), np.fmax(raw.max(axis=1), minimum), maximum)
    return low, high


def _scale(raw: Floats, low: Floats, high: Floats) -> Floats:
    low, high = low[:, None], high[:, None]
    span = high - low
    scaled = (np.clip(raw, low, high) - low) / np.where(span > 0, span, 1.0)
    return np.asarray(np.where(span > 0, scaled, 0.0))


class Ranking:
    """The weigher results for the hosts of one scheduling request. Hosts are identified by index in `states`.

    Weights are reused between the request's servers. After a server is placed, only its host is weighed again, and a
    weigher's weights are normalised again only if their minimum or maximum changed.
    """

    def __init__(self, weighers: Sequence[Weigher], request: Request, states: Sequence[HostState]) -> None:
        rows, raw = [], []
        self._errors: dict[int, NoValidHost] = {}  # by host; they count only if the host passes the filters
        for weigher in weighers:
            with as_no_valid_host("Weigher", weigher.name):
                try:
                    values = weigher.weigh(request, states)
                except NoValidHost:
                    values = [self._weigh_host(weigher, request, index, state) for index, state in enumerate(states)]
            if values is not None:
                rows.append(weigher)
                raw.append(values)
        self.weighers: tuple[Weigher, ...] = tuple(rows)
        self.raw: Floats = np.array(raw, dtype=np.float64).reshape(len(rows), len(states))
        self.minimum: Floats = _to_float_array([row.minimum for row in rows])
        self.maximum: Floats = _to_float_array([row.maximum for row in rows])
        self.multipliers: Floats = _build_multipliers(rows, request, states)
        self._reset()

    def _weigh_host(self, weigher: Weigher, request: Request, index: int, state: HostState) -> float:
        """Return one host's weight. If the weigher raises NoValidHost, keep the error for `compute_scores`."""
        try:
            values = weigher.weigh(request, [state])
        except NoValidHost as error:
            self._errors.setdefault(index, error.with_traceback(None))
            return 0.0
        return values[0] if values is not None else 0.0

    def _reset(self) -> None:
        """Discard the scaled weights, so that all of them are recomputed."""
        count = len(self.weighers)
        self._weighted: Floats = np.zeros_like(self.raw)  # scaled and multiplied
        self._scaled_between: tuple[Floats, Floats] = np.full(count, math.nan), np.full(count, math.nan)
        self._changed: set[int] = set()  # hosts that are not scaled yet

    def copy(self) -> Ranking:
        """Return an independent copy, which a scheduling request can modify without affecting the cached ranking."""
        other = copy(self)
        other.raw, other._weighted, other._changed = self.raw.copy(), self._weighted.copy(), set(self._changed)
        other._errors = dict(self._errors)
        return other

    def concatenate(self, more: Ranking) -> Ranking:
        """Return a ranking of this ranking's hosts followed by those of `more`. Both must be for identical requests."""
        other = copy(self)
        other.raw = np.concatenate([self.raw, more.raw], axis=1)
        if self.multipliers.shape[1] > 1 or more.multipliers.shape[1] > 1:
            both = ((self.multipliers, self.raw), (more.multipliers, more.raw))
            other.multipliers = np.concatenate([np.broadcast_to(part, raw.shape) for part, raw in both], axis=1)
        other._errors = self._errors | {self.raw.shape[1] + index: error for index, error in more._errors.items()}
        other._reset()
        return other

    def update(self, request: Request, index: int, state: HostState) -> None:
        """Weigh the host at `index` again, in its new state."""
        self._errors.pop(index, None)
        for number, weigher in enumerate(self.weighers):
            with as_no_valid_host("Weigher", weigher.name):
                self.raw[number, index] = self._weigh_host(weigher, request, index, state)
        self._changed.add(index)

    def compute_scores(self, passing: Sequence[int]) -> tuple[Floats, Floats]:
        """Return the total score of each host at these indices, and each weigher's share. A single host scores 0.

        Raises NoValidHost if a weigher has raised it for one of several hosts.
        """
        if len(passing) < 2 or not self.weighers:
            return np.zeros(len(passing)), np.zeros((len(self.weighers), len(passing)))
        for index in passing if self._errors else ():
            if (error := self._errors.get(index)) is not None:
                raise type(error)(error.text, **error.details)  # a new one, because requests share a cached ranking
        picked = np.asarray(passing, dtype=np.intp)
        self._rescale(picked)
        parts = self._weighted.take(picked, axis=1)  # indexing would return columns, on which numpy reduces slowly
        return np.asarray(parts.sum(axis=0)), parts

    def _rescale(self, picked: Indices) -> None:
        """Normalise the weights again, between the minimum and maximum weight of the hosts in `picked`."""
        raw = self.raw if len(picked) == self.raw.shape[1] else self.raw.take(picked, axis=1)
        low, high = _compute_bounds(raw, self.minimum, self.maximum)
        stale = ((low != self._scaled_between[0]) | (high != self._scaled_between[1])).nonzero()[0]
        if len(stale):
            self._set_weighted(stale, slice(None), low, high)
        self._set_weighted(slice(None), np.fromiter(self._changed, np.intp), low, high)
        self._scaled_between, self._changed = (low, high), set()

    def _set_weighted(self, rows: Indices | slice, columns: Indices | slice, low: Floats, high: Floats) -> None:
        parts = _scale(self.raw[rows][:, columns], low[rows], high[rows])
        multipliers = self.multipliers[rows]
        parts *= multipliers[:, columns] if multipliers.shape[1] > 1 else multipliers
        if isinstance(rows, slice):
            self._weighted[:, columns] = parts
        else:
            self._weighted[rows] = parts


def sort_by_score(passing: Sequence[int], scores: Floats) -> list[int]:
    """Sort host indices by score, best first; equal scores keep their order."""
    return [passing[position] for position in np.argsort(-scores, kind="stable").tolist()]


def _to_float_array(values: Sequence[float | None]) -> Floats:
    return np.array([math.nan if value is None else value for value in values], dtype=np.float64)


def _build_multipliers(weighers: Sequence[Weigher], request: Request, states: Sequence[HostState]) -> Floats:
    """Return the multipliers as one column for all hosts or, if some aggregate overrides one, a column per host."""
    configured = [row.sign * get_configured_multiplier(row, request.settings) for row in weighers]
    column = np.array(configured, dtype=np.float64).reshape(len(weighers), 1)
    overridden = [row.metadata_key in request.snapshot.aggregates.keys for row in weighers]
    if not any(overridden):
        return column
    full = np.repeat(column, len(states), axis=1)
    for number, weigher in enumerate(weighers):
        if overridden[number]:
            default = get_configured_multiplier(weigher, request.settings)
            full[number] = weigher.sign * np.array(_get_host_multipliers(weigher.metadata_key, default, states))
    return full


def _get_host_multipliers(key: str, default: float, states: Sequence[HostState]) -> list[float]:
    """Return each host's multiplier after aggregate overrides, read once per distinct set of aggregates."""
    keys = [id(state.aggregates) for state in states]
    example = dict(zip(keys, states, strict=True))
    multipliers = {aggregates: aggregate_override(state, key, default) for aggregates, state in example.items()}
    return [multipliers[aggregates] for aggregates in keys]


def get_configured_multiplier(weigher: Weigher, settings: SchedulerSettings) -> float:
    """Return a weigher's multiplier for the hosts whose aggregates do not override it."""
    multiplier = weigher.multiplier
    return float(getattr(settings, multiplier)) if isinstance(multiplier, str) else multiplier
