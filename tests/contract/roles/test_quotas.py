"""Every resource that a member can create has an enforced limit, as listed in the table of quotas."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

import pytest

from tests.contract.roles.accounts import defaults, set_quotas
from tests.contract.roles.examples import ExampleRunner, Examples
from tests.contract.roles.over_limit_examples import BODIES, FULL, LISTS, OLD_VERSIONS, PATHS
from tests.contract.roles.services import ROWS, SERVICES
from tests.contract.roles.tables import rows, table

pytestmark = pytest.mark.slow(sample=2)


@dataclass(frozen=True)
class Bound:
    """A line of the table of quotas: the limit `most`, and the status of a request that exceeds it."""

    service: str
    operation: str
    name: str
    most: str
    refusal: str

    def __str__(self) -> str:
        return f"{self.service} {self.operation} ({self.name})"


def _bound(row: str) -> Bound:
    service, *operation, name, most, refusal = row.split()
    return Bound(service, " ".join(operation), name, most, refusal)


BOUNDS = [_bound(row) for row in rows("quotas.txt")[1:]]


def test_whatever_a_member_may_send_has_a_bound_or_makes_nothing() -> None:
    sent = {
        str(line)
        for service in SERVICES
        for line in table(service).values()
        if line.answers["member"] == "ok"
        and line.operation.startswith(("POST", "PUT", "PATCH"))
        and line.operation == line.row
    }
    missing = sent - {f"{bound.service} {bound.operation}" for bound in BOUNDS}
    assert missing == set(), "write what bounds it, or `nothing`, into tests/contract/roles/quotas.txt"


@pytest.mark.parametrize("bound", [bound for bound in BOUNDS if bound.refusal != "-"], ids=str)
def test_one_more_than_the_table_says_is_refused(things: ExampleRunner, bound: Bound) -> None:
    known = defaults(things.accounts, bound.service)
    if str(bound) in FULL:
        assert _send(things, bound, None) == bound.refusal
        return
    if bound.name not in known:
        most = int(bound.most)
        assert [_send(things, bound, number) for number in (most, most + 1)] == ["ok", bound.refusal]
        return
    assert known[bound.name] == int(bound.most)
    _send(things, bound, None)
    set_quotas(things.accounts, bound.service, 0, bound.name)
    try:
        assert _send(things, bound, None) == bound.refusal
    finally:
        set_quotas(things.accounts, bound.service, -1, bound.name)


def _send(things: ExampleRunner, bound: Bound, number: int | None) -> str:
    """Send the operation as the member, with `number` of the limited items in its body; return the result."""
    examples, op = SERVICES[bound.service][1], ROWS[bound.service][bound.operation]
    name = f"{bound.operation} ({bound.name})"
    body = BODIES.get(str(bound), examples.bodies.get(bound.operation))
    if number is not None:
        body = _filled(body, bound.name, LISTS[bound.name](number))
    version = {"OpenStack_API_Version": OLD_VERSIONS[str(bound)]} if str(bound) in OLD_VERSIONS else {}
    paths = {name: PATHS[str(bound)]} if str(bound) in PATHS else {}
    asked: Examples = replace(
        examples,
        bodies={**examples.bodies, name: body},
        headers={**examples.headers, name: version},
        paths={**examples.paths, **paths},
    )
    return things.request(asked, op, name, "member")


def _filled(body: dict[str, Any], name: str, value: Any) -> dict[str, Any]:
    """The body with this value of an attribute of the object in it, or in the place of what it is itself."""
    ((word, inner),) = body.items()
    return {word: value if word == name else {**inner, name: value}}
