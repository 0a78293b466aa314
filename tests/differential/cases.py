"""The requests that both clouds get, independent of either.

A name in angle brackets, such as `<server>`, stands for a resource of `resources.py`. `<SERVER>` is its id in
upper case.
"""

import hashlib
import json
import re
from dataclasses import dataclass, replace
from functools import cached_property

LATEST = "2.104"
UNKNOWN = "00000000-0000-4000-8000-000000000000"
PLACEHOLDER = re.compile(r"<([a-z][a-z ]*|[A-Z][A-Z ]*)>")


@dataclass(frozen=True)
class Request:
    """One HTTP request.

    body: a JSON document, bytes, or None. version: the microversion, or None to send no header.
    user: `member` or `admin` of the test's project, `other` (a member of another project), or None for no token.
    service: a key of `Cloud.endpoints`.
    """

    method: str
    path: str
    body: object = None
    version: str | None = LATEST
    user: str | None = "member"
    service: str = "compute"
    headers: tuple[tuple[str, str], ...] = ()

    @property
    def action(self):
        """The name of the action that the body requests, or None."""
        return next(iter(self.body), None) if self.path.endswith("/action") and isinstance(self.body, dict) else None

    def but(self, **changes):
        return replace(self, **changes)

    def __str__(self):
        body = (
            self.body.decode("latin-1") if isinstance(self.body, bytes) else json.dumps(self.body, ensure_ascii=False)
        )
        words = (self.service != "compute" and self.service, self.method, self.path, self.body is not None and body)
        headers = (f"{name}: {value}" for name, value in self.headers)
        return " ".join(word for word in (*words, *headers, f"@{self.version}", f"as {self.user}") if word)


@dataclass(frozen=True)
class Case:
    """Requests that are sent in order. Its results do not depend on the cases before it.

    label: says what the case is about, such as `PUT /servers/{id}: server.name padded`.
    given: resources that have to exist, besides those that the requests name.
    tolerated: further resources that may exist, so that neighbouring cases share them.
    changes: the kinds of resources that the requests may change. They are compared after each request.
    then: further requests that show the state after a successful request.
    undo: requests that restore the resources after a success. Without them, all resources are created again.
    """

    label: str
    requests: tuple[Request, ...]
    given: tuple[str, ...] = ()
    tolerated: frozenset[str] = frozenset()
    changes: tuple[str, ...] = ()
    then: tuple[Request, ...] = ()
    undo: tuple[Request, ...] | None = None

    @cached_property
    def definition(self):
        return "\n".join(map(str, (*self.requests, self.given, self.changes, *self.then)))

    @cached_property
    def key(self):
        """The key of the case's results in the recording. A changed case has to be recorded again."""
        return hashlib.sha256(self.definition.encode()).hexdigest()[:10]

    @cached_property
    def needs(self):
        """The names of all resources, in the order of their creation."""
        return tuple(dict.fromkeys((*self.given, *(name.lower() for name in PLACEHOLDER.findall(self.definition)))))
