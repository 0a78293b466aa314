"""`Example`, a valid request to an operation, from which `operation_cases.py` derives the others."""

import json
from dataclasses import dataclass, field
from functools import cached_property

from kilonova.http.versions import Since, at, parse, span
from tests.differential.cases import PLACEHOLDER, Request
from tests.differential.variants import ABSENT, get_value, set_value, walk


@dataclass(frozen=True)
class Example:
    """A valid request.

    operation: its method, path and action as they are declared.
    path: the path with placeholders; by default the declared one.
    body: the smallest valid body, or a `Since` of them. That of an action is the value of its name.
    optional: a document with valid values of further fields. Each is added alone to the body.
    only: the path of the part of the body that is varied. An example with it adds to another of its operation.
    query: a valid value of each query parameter. query_versions: further microversions to send each at.
    when: the microversions in which the example is valid.
    user, given, changes, then, undo: as in `Request` and `Case`.
    """

    operation: str
    path: str = ""
    body: object = None
    optional: dict = field(default_factory=dict)
    only: tuple | None = None
    query: dict = field(default_factory=dict)
    query_versions: tuple[str, ...] = ()
    when: str = "2.1"
    user: str = "member"
    given: tuple[str, ...] = ()
    changes: tuple[str, ...] = ()
    then: tuple[Request, ...] = ()
    undo: tuple[Request, ...] | None = None

    def __post_init__(self):
        object.__setattr__(self, "path", self.path or self.operation.split()[1])

    @property
    def is_first(self):
        return self.only is None

    @cached_property
    def names(self):
        """The resources that any of its cases may need."""
        text = json.dumps([self.path, self._bodies, self.optional, self.query])
        return frozenset((*self.given, *PLACEHOLDER.findall(text)))

    @cached_property
    def _bodies(self):
        return (
            [self.body.default, *(body for _, body in self.body.changes)]
            if isinstance(self.body, Since)
            else [self.body]
        )

    def has(self, version):
        return parse(version) in span(self.when)

    def is_optional(self, path):
        """Tell whether a field is one of `optional` that is added to the body itself."""
        return get_value(self._bodies[-1], path) is ABSENT and get_value(self._bodies[-1], path[:-1]) is not ABSENT

    def get_body(self, version, path=()):
        """Return the valid body at a microversion, with the field at a path."""
        body = at(self.body, parse(version))
        for length in range(1, len(path) + 1):
            if get_value(body, path[:length]) is ABSENT:
                values = (get_value(other, path[:length]) for other in (self.optional, *reversed(self._bodies)))
                value = next(value for value in values if value is not ABSENT)
                if not isinstance(get_value(body, path[: length - 1]), dict):
                    return self._replace_parent(body, path, length - 1)
                return set_value(body, path[:length], value)
        return body

    def _replace_parent(self, body, path, length):
        source = next(other for other in (self.optional, *self._bodies) if get_value(other, path) is not ABSENT)
        return set_value(body, path[:length], get_value(source, path[:length]))

    def get_varied_paths(self):
        """Return the paths of the fields that are varied; the empty path stands for an action's whole value."""
        paths = dict.fromkeys(path for document in (*self._bodies, self.optional) for path in walk(document))
        if self.only is not None:
            return [path for path in paths if self.only and path[: len(self.only)] == self.only]
        return [*([()] if len(self.operation.split()) == 3 else []), *paths]
