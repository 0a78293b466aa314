"""Authorization of every operation for every role, with real tokens in a complete cloud.

The expected results are tables written from the policies of the services that Kilonova replaces.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.api.compute.versions import VERSIONS
from tests.contract.roles.compute_examples import EXAMPLES
from tests.contract.roles.examples import ExampleRunner, format_operation_name
from tests.contract.roles.services import NOT_SERVED, ROWS, SERVICES
from tests.contract.roles.tables import ROLES, Line, rows, table

pytestmark = pytest.mark.slow(sample=5)
LINES = [line for service in SERVICES for line in table(service).values()]
AWAITING: dict[str, set[str]] = {}
"""Answers that are still wrong, by line: they stand in awaiting.txt, which may only shrink."""
for _row in rows("awaiting.txt"):
    _line, _, _role = _row.rpartition(" ")
    AWAITING.setdefault(_line.strip(), set()).add(_role)


OTHERWISE_AT_FIRST = {
    "GET /os-hypervisors/{id}", "GET /os-hypervisors/{id}/uptime", "DELETE /os-services/{id}",
    "GET /os-console-auth-tokens/{id}", "PUT /os-services/{id}",
}  # fmt: skip
"""Operations on things whose id was a number at first, or of which other ones were shown."""
AT_FIRST = [
    line
    for line in table("compute").values()
    if line.operation == line.row and line.row not in EXAMPLES.bodies and ROWS["compute"][line.row].action is None
    if line.row not in OTHERWISE_AT_FIRST
]
"""Operations of the Compute API that take no body."""
WITH_BODY = [
    line
    for line in table("compute").values()
    if line.operation == line.row and line not in AT_FIRST and line.row not in OTHERWISE_AT_FIRST
]
"""The others. What they do for those who may call them is the subject of tests/http/compute."""
_SERVER = {"server": {"name": "<new>", "flavorRef": "42", "imageRef": "<image>"}}
_OLD_BODIES = {
    "POST /servers": _SERVER,
    "POST /os-volumes_boot": _SERVER,
    "POST /os-server-groups": {"server_group": {"name": "<new>", "policies": ["affinity"]}},
    "POST /servers/{id}/action evacuate": {"onSharedStorage": False},
    "POST /servers/{id}/action os-migrateLive": {"host": None, "block_migration": True, "disk_over_commit": False},
    "PUT /servers/{server_id}/os-volume_attachments/{id}": {"volumeAttachment": {"volumeId": "<attached volume>"}},
}
OLDEST = replace(EXAMPLES, bodies={**EXAMPLES.bodies, **_OLD_BODIES})


@pytest.mark.parametrize("service", SERVICES)
def test_every_operation_has_a_line_and_every_line_an_operation(service: str) -> None:
    lines = {line.row for line in table(service).values()}
    assert ROWS[service].keys() == lines, f"add or remove lines in tests/contract/roles/{service}.txt"


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize("line", LINES, ids=str)
def test_an_operation_answers_each_role_as_the_table_says(things: ExampleRunner, line: Line) -> None:
    op, examples = ROWS[line.service][line.row], SERVICES[line.service][1]
    found = {role: things.request(examples, op, line.operation, role) for role in ROLES}
    wrong = {role: answer for role, answer in found.items() if answer != line.answers[role]}
    assert wrong.keys() == AWAITING.get(str(line), set()), (
        f"{wrong} in place of {line.answers}. Actions that answer 409 while the server is busy stand in MAY_BE_BUSY"
    )


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize("line", AT_FIRST, ids=str)
def test_an_operation_answers_each_role_alike_at_its_first_version(things: ExampleRunner, line: Line) -> None:
    op = ROWS["compute"][line.row]
    first = op.range.first or VERSIONS.minimum
    found = {role: things.request(EXAMPLES, op, line.operation, role, first) for role in ROLES}
    assert found == line.answers


@pytest.mark.parametrize("line", WITH_BODY, ids=str)
def test_an_operation_with_a_body_refuses_the_same_roles_at_its_first_version(
    things: ExampleRunner, line: Line
) -> None:
    op = ROWS["compute"][line.row]
    refused = {role: answer for role, answer in line.answers.items() if answer != "ok"}
    first = op.range.first or VERSIONS.minimum
    assert {role: things.request(OLDEST, op, line.operation, role, first) for role in refused} == refused


def test_unimplemented_volume_operations_require_authentication(things: ExampleRunner) -> None:
    examples = SERVICES["volume"][1]
    for role, status in {"nobody": "401", "reader": "501"}.items():
        assert {things.request(examples, op, format_operation_name(op), role) for op in NOT_SERVED} == {status}
