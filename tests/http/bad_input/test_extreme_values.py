"""Sends values that databases treat differently in every field, path variable and filter of every operation.

PostgreSQL and MariaDB refuse values that SQLite stores. If no such value reaches them, all three give the same answers.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Iterator
from dataclasses import replace
from typing import Any
from urllib.parse import quote

import pytest
import sqlalchemy as sa

from kilonova.embedded.network.app import RESOURCES
from kilonova.embedded.network.qos import RULES
from kilonova.http.validate import Validator
from kilonova.http.versions import at, parse
from kilonova.sql.connection import Connection
from tests.http.bad_input.existing_resources import ExistingResources
from tests.http.bad_input.request_bodies import FieldPath, build_minimal_value, iter_field_paths, with_value
from tests.http.bad_input.services import TARGETS, Case, Target, send_request
from tests.support.cloud import RunningCloud, cloud_fixture

pytestmark = [pytest.mark.full, pytest.mark.parametrize("target", TARGETS, ids=lambda target: target.name)]

NUMBERS = (-(2**31) - 1, 2**31 - 1, 2**31, 2**63 - 1, 2**63, 1e308)
TIMES = ("0001-01-01T00:00:00", "0001-01-01T00:00:00+23:59", "9999-12-31T23:59:59.999999", "9999-12-31T23:59:59-23:59")
LENGTHS = (70_000, 65_535, 20_000, 4096, 1024, 255, 64, 36, 1)
IN_BODIES = (
    NUMBERS[::-1], (-(2**63), -(2**31) - 1), [str(number) for number in NUMBERS[::-1]], (2**31 - 1,), TIMES[:1],
    TIMES[-1:], ("a\0b",), ({"a\0b": "x"},), ("[" * 20_000,), [{"x" * length: "😀" * length} for length in LENGTHS[4:]],
    ["x" * length for length in LENGTHS[1:]], ["😀" * length for length in LENGTHS[2:]], ("x" * LENGTHS[0],),
)  # fmt: skip
"""Series of values, the most extreme first. A field gets the first of each series that its schema accepts."""
IN_URLS = (
    *map(str, NUMBERS), "9" * 5000, "²", *map(quote, TIMES), "0001-01-01%2000:00:00", "9999-12-31%2023:59:59", "a%00b",
    "%ED%A0%80", "%FF", "%0D%0A%1B", quote("😀"), "x" * 300, "a%7B300%7D", f"gt:{2**63}", f"lt:{quote(TIMES[1])}",
)  # fmt: skip


cloud = cloud_fixture(each_database=True, hosts=4)


@pytest.fixture(scope="module")
def resources(cloud: RunningCloud) -> ExistingResources:
    return ExistingResources(cloud.admin)


class Sender:
    """A sender of requests that collects those that failed, or that only the database refused."""

    def __init__(self, resources: ExistingResources, log: pytest.LogCaptureFixture) -> None:
        self.resources, self.log = resources, log
        self.faults: dict[str, str] = {}
        self.refusals: list[Exception] = []  # by the database

    def send(self, case: Case, path: str, body: Any, where: object, value: Any) -> tuple[int, Any]:
        self.log.clear()
        sent = {case.op.action: body} if case.op.action else body
        data = None if sent is None else json.dumps(sent, ensure_ascii=False).encode()
        status, document, headers = send_request(
            self.resources.admin, case.target, case.op.method, path, data, version=case.version
        )
        errors = [*self.refusals, *(record.exc_info[1] for record in self.log.records if record.exc_info)]
        fault = " ".join(str(errors[0]).split())[:160] if errors else ""
        self.refusals.clear()
        if not all(text.isascii() and text.isprintable() for text in headers.values()):
            fault = f"headers {headers}"
        if (status >= 500 and status != 501) or (status < 400 and value in ("a\0b", {"a\0b": "x"})):
            fault = f"{status} {fault or document}"[:200]
        if fault:
            self.faults.setdefault(f"{case} {where}", f"{str(value)[:22]!r} × {len(str(value))}: {fault}")
        return status, document


@pytest.fixture
def sender(resources: ExistingResources, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> Sender:
    caplog.set_level(logging.WARNING)
    sender, translate = Sender(resources, caplog), Connection._translate_error

    def record(*arguments: Any) -> BaseException:
        if isinstance(error := translate(*arguments), sa.exc.DataError):
            sender.refusals.append(error)
        return error

    monkeypatch.setattr(Connection, "_translate_error", record)
    return sender


def list_cases(target: Target) -> list[Case]:
    """Return the service's operations at its oldest and newest microversion, without aliases."""
    return [
        Case(target, op, version)
        for version in target.versions for op in target.ops()
        if not op.stream and "os-volumes_boot" not in op.path and (version is None or parse(version) in op.range)
    ]  # fmt: skip


def get_schema(case: Case) -> dict[str, Any]:
    kind = at(case.op.body, case.number)
    if case.target.name == "network" and kind is not None:  # its handlers validate the attributes of resources
        collection = case.op.path.removesuffix("/{id}").rpartition("/")[2].replace("-", "_")
        for resource in (*RESOURCES, *RULES.values()):
            kind = (
                resource.body("create" if case.op.method == "POST" else "update")
                if resource.plural == collection
                else kind
            )
    return {} if kind is None else kind.schema(case.number)


def iter_valid_bodies(case: Case, resources: ExistingResources) -> Iterator[tuple[FieldPath, Any, Any]]:
    """Yield (field, value, body) for extreme values. An old version gets only the fields that it alone has."""
    schema = get_schema(case)
    validator, newest = Validator(schema), replace(case, version=case.target.versions[-1])
    tested = set(iter_field_paths(get_schema(newest))) if newest != case and newest.number in case.op.range else ()
    for place in dict.fromkeys(iter_field_paths(schema)):
        for series in IN_BODIES if schema and place not in tested else ():
            value = next((value for value in series if validator.is_valid(with_value(schema, place, value))), None)
            if value is not None:
                body = with_value(schema, place, value)
                yield place, value, resources.complete(case, body, place) if place else body


def assert_no_faults(sender: Sender) -> None:
    assert not sender.faults, "\n".join(f"{request}: {fault}" for request, fault in sender.faults.items())


def test_path_variables(target: Target, sender: Sender, resources: ExistingResources) -> None:
    for case in list_cases(target):
        schema = get_schema(case)
        field = next((place for place in iter_field_paths(schema) if place), None)
        body = resources.complete(case, build_minimal_value(schema), ()) if field else None
        for position in range(case.op.path.count("{")):
            for value in IN_URLS:
                sender.send(case, resources.get_path(case, {position: value}), body, position, value)
    assert_no_faults(sender)


def test_filters(target: Target, sender: Sender, resources: ExistingResources) -> None:
    for case in list_cases(target):
        if case.op.query is None or case.op.method != "GET":
            continue
        path, names = resources.get_path(case), set(case.op.query.get_params(case.number))
        if case.op.query.open and "{" not in case.op.path.rpartition("/")[2]:  # any attribute may be a filter
            document = sender.send(case, path, None, "", "")[1]
            rows = [rows[0] for rows in document.values() if isinstance(rows, list) and rows] if document else []
            names |= {"limit", "marker", "offset", *(name for row in rows if isinstance(row, dict) for name in row)}
        for name in sorted(names):
            for value in IN_URLS:
                sender.send(case, f"{path}?{quote(name)}={value}", None, name, value)
    assert_no_faults(sender)


def test_fields(target: Target, sender: Sender, resources: ExistingResources) -> None:
    for case in list_cases(target):
        for place, value, body in iter_valid_bodies(case, resources):
            status, document = sender.send(case, resources.get_path(case), body, place, value)
            if status == 202 and isinstance(document, dict) and "server" in document and not case.op.action:
                resources.admin.request("DELETE", f"/servers/{document['server']['id']}")
            elif status < 300 and case.op.path.startswith("/servers/{id}/action"):
                resources.replace_server()
    assert_no_faults(sender)
