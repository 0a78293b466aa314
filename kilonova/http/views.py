"""Views, which declare the keys of API response bodies and the microversions that have each key.

Each key is an `Out` with a getter, which takes the object and the request and returns a plain value, or ABSENT to omit
the key. A key may have a "gate": a policy rule that the caller must pass to see it, checked once per list or object. A
"shape" is a variant of the response, such as show or detail. For each microversion and shape, a view is compiled once
into a list of getters.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter, itemgetter
from typing import Any, Final

from kilonova.core.data_classes import dataclass
from kilonova.http.fields import Field, Obj, Schema, Type
from kilonova.http.response_types import TEXT
from kilonova.http.versions import Version, VersionRange, between, span

ABSENT: Final = object()
Getter = Callable[[Any, Any], Any]


def attr(name: str) -> Getter:
    """Return a getter for an attribute of the object; `name` may have dots."""
    get = attrgetter(name)
    return lambda obj, req: get(obj)


def item(name: str) -> Getter:
    """Return a getter for an item of a mapping."""
    get = itemgetter(name)
    return lambda obj, req: get(obj)


@dataclass(frozen=True, slots=True)
class Out:
    """The declaration of one key in an API response body.

    A response has variants, such as show, detail and update.

    since, until, when: the microversions that have the key, in all variants.
    at: an alternative to those; maps each variant that has the key to its microversions.
    gate: the policy rule needed to see the key.
    type: the value's type, for generated documents only.
    optional: whether the key may be missing from a response.
    """

    key: str
    get: Getter
    since: str | None = None
    until: str | None = None
    when: str | None = None
    at: Mapping[str, str] | None = None
    gate: str | None = None
    type: Type = TEXT
    optional: bool = False

    def range(self, shape: str) -> VersionRange | None:
        """Return the microversions in which a response variant (show, detail …) has this key; None if it never does."""
        if self.at is not None:
            return span(self.at[shape]) if shape in self.at else None
        return span(self.when) if self.when else between(self.since, self.until)


Plan = tuple[tuple[str, Getter, str | None], ...]


@dataclass(frozen=True, slots=True)
class Shape:
    """The schema type of one variant of a view (such as show or detail), for declaring an operation's response.

    more: extra members that the handler adds.
    """

    view: View
    name: str
    more: tuple[Field, ...] = ()

    def schema(self, version: Version | None) -> Schema:
        """Return the JSON schema of the representation."""
        rows = self.view.at(version, self.name)
        members = [Field(row.key, row.type, required=row.gate is None and not row.optional) for row in rows]
        return Obj(*members, *self.more).schema(version)

    def converter(self, version: Version | None) -> None:
        """Return None: responses need no conversion."""


class View:
    """The JSON representation of a resource, declared as a list of `Out` keys."""

    def __init__(self, name: str, *rows: Out) -> None:
        self.name, self.rows = name, rows
        self._plans: dict[tuple[Version | None, str], Plan] = {}

    def at(self, version: Version | None, shape: str) -> list[Out]:
        """Return the declarations of the keys that a response variant (show, detail …) has in a microversion."""
        return [
            row
            for row in self.rows
            if (range_ := row.range(shape)) is not None and (version is None or version in range_)
        ]

    def type(self, shape: str = "show", *more: Field) -> Shape:
        """Return the schema type of a response variant (show, detail …), plus any members that the handler adds."""
        return Shape(self, shape, more)

    def get_plan(self, version: Version | None, shape: str) -> Plan:
        """Return (key, getter, policy rule) for each key of a response variant (show, detail …) in a microversion.

        The result is cached.
        """
        entries = self._plans.get((version, shape))
        if entries is None:
            entries = tuple((row.key, row.get, row.gate) for row in self.at(version, shape))
            self._plans[version, shape] = entries
        return entries

    def keys(self, version: Version | None, shape: str) -> frozenset[str]:
        """Return the keys of a response variant (show, detail …) in a microversion, even those hidden by policy."""
        return frozenset(key for key, _, _ in self.get_plan(version, shape))

    def render(self, obj: Any, req: Any, shape: str = "show", target: Any = None) -> dict[str, Any]:
        """Render one object. target: the policy target for the keys that a policy rule restricts."""
        return _render(self._get_allowed_getters(req, shape, target), obj, req)

    def render_list(self, objects: Iterable[Any], req: Any, shape: str = "detail") -> list[dict[str, Any]]:
        """Render a list of objects. Policy rules on keys are checked once, against the caller's own project."""
        plan = self._get_allowed_getters(req, shape, None)
        return [_render(plan, obj, req) for obj in objects]

    def _get_allowed_getters(self, req: Any, shape: str, target: Any) -> list[tuple[str, Getter]]:
        gates: dict[str, bool] = {}
        keys = []
        for key, get, gate in self.get_plan(req.version, shape):
            if gate is not None:
                if gate not in gates:
                    gates[gate] = req.allowed(gate, target)
                if not gates[gate]:
                    continue
            keys.append((key, get))
        return keys


def _render(plan: list[tuple[str, Getter]], obj: Any, req: Any) -> dict[str, Any]:
    document = {}
    for key, get in plan:
        value = get(obj, req)
        if value is not ABSENT:
            document[key] = value
    return document
