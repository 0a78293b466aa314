"""The URL router: a tree of path segments, where `{name}` matches any non-empty segment.

A literal segment takes precedence over a variable. Operations on the same path may name its variables differently. A
path with a trailing slash is a different path.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field

from kilonova.core.data_classes import dataclass
from kilonova.http.operation import AnyOp


@dataclass(slots=True)
class Route:
    """The operations of one path, by HTTP method."""

    methods: dict[str, list[AnyOp]] = field(default_factory=dict)
    names: dict[int, tuple[str, ...]] = field(default_factory=dict)  # id() of an Op → names of its path variables


@dataclass(slots=True)
class _Node:
    literals: dict[str, _Node] = field(default_factory=dict)
    variable: _Node | None = None
    place: Route | None = None


class Router:
    """A lookup tree from URL paths to their operations."""

    def __init__(self, ops: Iterable[AnyOp]) -> None:
        self._root = _Node()
        for op in ops:
            self._add(op)

    def _add(self, op: AnyOp) -> None:
        node, names = self._root, []
        for segment in op.path.split("/")[1:]:
            if segment.startswith("{"):
                names.append(segment[1:-1])
                node.variable = node = node.variable or _Node()
            else:
                node = node.literals.setdefault(segment, _Node())
        node.place = node.place or Route()
        node.place.methods.setdefault(op.method, []).append(op)
        node.place.names[id(op)] = tuple(names)

    def find(self, segments: list[str]) -> tuple[Route, list[str]] | None:
        """Return the route of a path's segments and the values of its variables, or None."""
        return _walk(self._root, segments, 0)

    def has(self, method: str, path: str) -> bool:
        """Return whether a path has an operation with this method."""
        match = self.find(path.split("/")[1:])
        return match is not None and method in match[0].methods


def _walk(node: _Node, segments: list[str], depth: int) -> tuple[Route, list[str]] | None:
    if depth == len(segments):
        return (node.place, []) if node.place else None
    segment = segments[depth]
    literal = node.literals.get(segment)
    if literal is not None:
        match = _walk(literal, segments, depth + 1)
        if match:
            return match
    if node.variable is not None and segment:
        match = _walk(node.variable, segments, depth + 1)
        if match:
            match[1].insert(0, segment)
            return match
    return None
