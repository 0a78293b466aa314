"""The three types of scheduler plug-in: filters, weighers and request filters. Each has a name and a function.

`registry` lists the built-in ones; other packages add theirs by entry points. A plug-in's function depends on its
arguments alone: it uses no database, clock or service.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Literal, Protocol

from kilonova.core.data_classes import dataclass
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.request import Request
from kilonova.scheduler.settings import SchedulerSettings
from kilonova.scheduler.verdict import Verdict

Check = Callable[[HostState], Verdict]
"""Checks one host: returns PASS, or `verdict.fail` with a reason and its numbers."""


class Prepare(Protocol):
    """A filter's function. It runs once per request."""

    def __call__(self, request: Request, /) -> Check | None:
        """Prepare a filter for one scheduling request: return its per-host check, or None if every host passes.

        Work that does not depend on the host is done here, before the check. Raises NoValidHost when no host can pass,
        for example because a scheduler hint is malformed.
        """
        ...


class Weigh(Protocol):
    """A weigher's function. It runs once per request, and again for each host that got a server of the request."""

    def __call__(self, request: Request, states: Sequence[HostState], /) -> Sequence[float] | None:
        """Return one raw weight per host, in the order of `states`; larger is better. None when it does not apply.

        A weight may depend on its host and the request only. The pipeline scales the weights to 0…1 and multiplies
        them.
        """
        ...


class Apply(Protocol):
    """A request filter's function. It runs once per request, before the allocation candidates query."""

    def __call__(self, request: Request, /) -> Additions | None:
        """Return the traits and aggregates to add to the query, or None.

        Raises RequestFilterFailed if no host can match.
        """
        ...


@dataclass(frozen=True, slots=True)
class Filter:
    """A host filter plug-in.

    once: the filter runs only for the first server of a request, because placed servers do not change its result.
    on_rebuild: the filter also runs when a server is rebuilt on its host.
    """

    name: str
    prepare: Prepare
    once: bool = True
    on_rebuild: bool = False


@dataclass(frozen=True, slots=True)
class Weigher:
    """A host weigher plug-in.

    multiplier: a number, or the name of the config option that holds it.
    sign: a factor applied to the multiplier.

    key: the aggregate metadata key that overrides the multiplier; by default the option's name.

    minimum, maximum: fixed bounds for normalising the weights; weights outside them are clamped.
    """

    name: str
    weigh: Weigh
    multiplier: str | float
    sign: Literal[1, -1] = 1
    minimum: float | None = None
    maximum: float | None = None
    key: str = ""

    @property
    def metadata_key(self) -> str:
        """The aggregate metadata key that overrides the multiplier."""
        return self.key or (self.multiplier if isinstance(self.multiplier, str) else "")


@dataclass(frozen=True, slots=True)
class Additions:
    """The root provider traits and aggregates that a request filter adds to the allocation candidates query.

    aggregates: the host must be in at least one aggregate (uuid) of each inner tuple.
    """

    required: frozenset[str] = frozenset()
    forbidden: frozenset[str] = frozenset()
    aggregates: tuple[tuple[str, ...], ...] = ()
    forbidden_aggregates: frozenset[str] = frozenset()

    def __or__(self, other: Additions) -> Additions:
        return Additions(
            self.required | other.required,
            self.forbidden | other.forbidden,
            self.aggregates + other.aggregates,
            self.forbidden_aggregates | other.forbidden_aggregates,
        )

    def __str__(self) -> str:
        parts = sorted(self.required) + [f"!{trait}" for trait in sorted(self.forbidden)]
        parts += [f"member_of in {', '.join(group)}" for group in self.aggregates]
        parts += [f"not member_of {uuid}" for uuid in sorted(self.forbidden_aggregates)]
        return "; ".join(parts)


@dataclass(frozen=True, slots=True)
class RequestFilter:
    """A request filter plug-in, which adds constraints to the allocation candidates query.

    enabled: returns whether the settings enable the filter.
    """

    name: str
    enabled: Callable[[SchedulerSettings], bool]
    apply: Apply
