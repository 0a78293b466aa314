"""A valid example request for each API operation, with placeholders for resource ids.

`<network>` in a path or body is the id of a network, which is created when first needed, and again after a request has
deleted it. Some placeholders are the same for all services: `<project>` and `<user>` are the member's, `<own project>`
is the caller's, and `<other project>` is that of `other`; `<new>`, `<new number>` and `<new uuid>` are unused values.
"""

from __future__ import annotations

import re
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from kilonova.http.operation import AnyOp
from kilonova.http.versions import Version, Versions, format_version
from tests.contract.roles.accounts import Accounts
from tests.support.api_client import Response
from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

_NAME = re.compile(r"<([a-z 0-9]+)>")


@dataclass(frozen=True)
class ResourceRecipe:
    """The request that creates the resource behind a placeholder, or finds it if the method is GET.

    key: where the id is in the response, such as `servers.0.id`; a header after `@`; the id itself after `=`.

    by: the role that creates it; `asking` if each account has its own.

    ready: the resource's path from the root (`{}` is its id), the key of its status, and the status to wait for.

    once: each request that names the resource gets a new one.

    private: its id must not appear in a response to another project's member.
    """

    path: str
    body: Any
    key: str
    by: str = "member"
    method: str = "POST"
    service: str = ""
    ready: tuple[str, str, str] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    once: bool = False
    private: bool = True


@dataclass(frozen=True)
class Examples:
    """The example requests of one service, keyed by the operation names of its role table.

    paths: paths that differ from the operation's declared path; or path prefixes and their replacements with
    placeholders, where the longest prefix wins.

    bodies: request bodies; an operation without an entry is sent none.

    refusals: statuses that an allowed role may get too, for reasons other than authorization.

    ends: the resource that an operation removes, besides the last one in the path of a DELETE.

    ends_tokens: operations after which every account needs a new token.
    """

    prefix: str
    things: Mapping[str, ResourceRecipe] = field(default_factory=dict)
    paths: Mapping[str, str] = field(default_factory=dict)
    bodies: Mapping[str, Any] = field(default_factory=dict)
    refusals: Mapping[str, int] = field(default_factory=dict)
    headers: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    versions: Versions | None = None
    ends_tokens: frozenset[str] = frozenset()
    ends: Mapping[str, str] = field(default_factory=dict)

    def path(self, op: AnyOp, operation: str) -> str:
        """The path of an operation, with things in the place of its variables."""
        if operation in self.paths:
            return self.paths[operation]
        start = max((start for start in self.paths if op.path.startswith(start)), key=len, default="")
        return self.paths.get(start, "") + op.path[len(start) :]

    def body(self, op: AnyOp, operation: str) -> Any:
        """The body of an operation; None for one that is sent none."""
        value = self.bodies.get(operation)
        return {op.action: value} if op.action is not None else value

    def version(self, version: Version | None = None) -> dict[str, str]:
        """The header that asks for a version, the newest one by default."""
        if self.versions is None:
            return {}
        return {"OpenStack_API_Version": f"{self.versions.service} {format_version(version or self.versions.maximum)}"}


def format_operation_name(op: AnyOp) -> str:
    """An operation as the tables name it."""
    return " ".join(filter(None, (op.method, op.path, op.action)))


class ExampleRunner:
    """Sends example requests as each role, and creates the resources that they act on."""

    def __init__(self, accounts: Accounts) -> None:
        self.accounts = accounts
        self._known: dict[tuple[str, str, str], str] = {}
        self._private: dict[str, str] = {}

    def request(self, examples: Examples, op: AnyOp, operation: str, role: str, version: Version | None = None) -> str:
        """`ok` when the role gets past the access check, else the status of the refusal.

        operation: as the table names it, which may be one of several ways to ask for the row `op`. version: the last
        one that has the operation, unless another is given.
        """
        client, path, body = self.accounts[role], examples.path(op, operation), examples.body(op, operation)
        target, document = (self._fill(examples, text, client) for text in (path, body))
        headers = examples.version(version or op.range.last) | {
            name: self._fill(examples, value, client) for name, value in examples.headers.get(operation, {}).items()
        }
        answer = client.request(op.method, target, document, service=examples.prefix, **headers)
        if answer.status >= 400:
            return "ok" if answer.status == examples.refusals.get(operation) else str(answer.status)
        self._follow(examples, op, operation)
        leaked = self._leaked(answer) if role == "other" and op.method == "GET" else None
        return "ok" if leaked is None else f"ok, with the {leaked} of the member"

    def renew(self, examples: Examples, name: str) -> None:
        """Make a new thing for the next request that names it."""
        self._forget(examples, [name])

    def _follow(self, examples: Examples, op: AnyOp, operation: str) -> None:
        """Update the cached resources and tokens after an operation has removed or revoked some."""
        gone = _NAME.findall(examples.path(op, operation))[-1:] if op.method == "DELETE" else []
        self._forget(examples, [*gone, examples.ends.get(operation, "")])
        if operation in examples.ends_tokens:
            self.accounts.login()

    def _leaked(self, answer: Response) -> str | None:
        """The name of a private thing of the member's whose id is in the answer."""
        text = repr(answer.body)
        return next((name for found, name in self._private.items() if found in text), None)

    def _fill(self, examples: Examples, value: Any, asking: ComputeClient) -> Any:
        """A path or body with ids in the place of names."""
        if isinstance(value, dict):
            return {self._fill(examples, key, asking): self._fill(examples, one, asking) for key, one in value.items()}
        if isinstance(value, list):
            return [self._fill(examples, one, asking) for one in value]
        return _NAME.sub(lambda at: self._id(examples, at[1], asking), value) if isinstance(value, str) else value

    def _forget(self, examples: Examples, names: list[str]) -> None:
        """Make these things anew when they are next needed, and those that were made of them."""
        for name in names:
            gone = [key for key in self._known if key[:2] == (examples.prefix, name)]
            for key in gone:
                del self._known[key]
            made_of_it = [other for other, thing in examples.things.items() if f"<{name}>" in repr(thing)]
            self._forget(examples, made_of_it if gone else [])

    def _id(self, examples: Examples, name: str, asking: ComputeClient) -> str:
        member = self.accounts["member"]
        fixed = {
            "project": member.project,
            "user": member.user,
            "own project": asking.project,
            "other project": self.accounts["other"].project,
        }
        if name in fixed:
            return fixed[name]
        if name.startswith("new"):
            number = next(self.accounts.numbers)
            return {"new": f"new-{number}", "new number": str(number), "new uuid": str(uuid.UUID(int=number))}[name]
        thing = examples.things[name]
        owner = asking if thing.by == "asking" and asking.token else self.accounts[thing.by]
        key = (examples.prefix, name, owner.user if thing.by == "asking" else "")
        if thing.once or key not in self._known:
            self._known[key] = made = self._made(examples, thing, owner)
            if thing.private and thing.method == "POST" and thing.by == "member" and len(made) >= 32:
                self._private[made] = name
        return self._known[key]

    def _made(self, examples: Examples, thing: ResourceRecipe, client: ComputeClient) -> str:
        service = thing.service or examples.prefix
        path, body = (self._fill(examples, value, client) for value in (thing.path, thing.body))
        answer = client.request(thing.method, path, body, service=service, **(examples.version() | dict(thing.headers)))
        assert answer.status < 300, (thing, answer.status, answer.body)
        found: str = self._fill(examples, _at(answer, thing.key), client)
        if thing.ready:
            where, key, status = thing.ready
            shown = self._fill(examples, where, client).format(found)
            wait_until(lambda: _has_value(client.get(shown, service=""), key, status))
        return found


def _at(answer: Response, key: str) -> str:
    """Return the value that a resource's `key` selects in the response that created it."""
    if key.startswith("="):
        return key[1:]
    return answer.headers[key[1:]] if key.startswith("@") else str(_inside(answer.body, key))


def _has_value(document: Any, key: str, value: str) -> bool:
    try:
        return _inside(document, key) == value
    except IndexError:  # the list is still empty
        return False


def _inside(document: Any, key: str) -> Any:
    for part in key.split("."):
        document = document[int(part)] if isinstance(document, list) else document[part]
    return document
