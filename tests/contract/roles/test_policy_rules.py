"""Each operation checks exactly the policy rules that it declares."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import pytest

from kilonova.api.compute.operations import OPS
from kilonova.http.operation import AnyOp, Request
from tests.contract.roles.compute_examples import EXAMPLES
from tests.contract.roles.examples import ExampleRunner, format_operation_name
from tests.contract.roles.tables import table
from tests.support.resources import boot

pytestmark = pytest.mark.slow(sample=6)
ELSEWHERE: Final = {
    "os_compute_api:servers:show:host_status:unknown-only": "needs a host whose state is unknown",
    "os_compute_api:os-migrations:index:host": "needs a migration",
    "os_compute_api:servers:migrations:index:host": "needs a migration",
    "os_compute_api:servers:create_image:allow_volume_backed": "needs a server on a volume",
    "compute:server:topology:host:index": "needs a server with a NUMA topology",
}
"""Rules that the requests of the tables do not reach, because something is missing. They have tests of their own."""

HANDLERS: Final = {op.handler: op for op in reversed(OPS) if op.policy or op.also}
"""A row for each handler: the old addresses of an operation ask for the same rules."""


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> dict[str, set[str]]:
    """The rules that requests ask for, by operation."""
    found: dict[str, set[str]] = {}

    def recording(method: Callable[..., Any]) -> Callable[..., Any]:
        def ask(req: Request[Any, Any], rule: str, target: Any = None) -> Any:
            found.setdefault(format_operation_name(req.op), set()).add(rule)
            return method(req, rule, target)

        return ask

    for name in ("allowed", "authorize"):
        monkeypatch.setattr(Request, name, recording(getattr(Request, name)))
    return found


@pytest.mark.parametrize("op", HANDLERS.values(), ids=format_operation_name)
def test_an_operation_asks_for_the_rules_of_its_row(
    things: ExampleRunner, asked: dict[str, set[str]], op: AnyOp
) -> None:
    if op.path == "/servers/detail":  # some rules are checked only if there is a server
        boot(things.accounts["member"])
    lines = [line.operation for line in table("compute").values() if line.row == format_operation_name(op)]
    for line in lines:
        for role in ("member", "admin"):
            if op.action and op.also:  # a server that is busy with an earlier action is refused before the last rule
                things.renew(EXAMPLES, "server")
                things.renew(EXAMPLES, "busy server")
            things.request(EXAMPLES, op, line, role)
    declared = {rule for rule in (op.policy, *op.also) if rule}
    assert declared - ELSEWHERE.keys() <= asked[format_operation_name(op)] <= declared
