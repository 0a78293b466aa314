"""The declared Compute API operations match the contract taken from Nova, entry by entry."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import VERSIONS
from kilonova.http.operation import AnyOp
from kilonova.http.policy import load_compute_rules
from kilonova.http.versions import Version, at, parse

pytestmark = pytest.mark.slow(sample=5)
HERE = Path(__file__).parent
ENTRIES: list[dict[str, Any]] = json.loads((HERE / "operations.json").read_text())
DEVIATIONS: list[dict[str, Any]] = json.loads((HERE / "deviations.json").read_text())

Key = tuple[str, str, str]

# Success codes where the release's answer, which clients see, wins over the table (deviations.json).
OTHER_SUCCESS = {136: {200, 207}, 263: {201, 204}, 249: {200, 202}, 182: {202}, 206: {202}}


def key_of(method: str, path: str, action: str | None) -> Key:
    return method, re.sub(r"\{[^}]*\}", "{}", path), action or ""


def shown(key: Key) -> str:
    return " ".join(part for part in key if part)


CONTRACT = {key_of(entry["method"], entry["path"], entry["action"]): entry for entry in ENTRIES}
ROWS: dict[Key, list[AnyOp]] = {}
for _op in OPS:
    ROWS.setdefault(key_of(_op.method, _op.path, _op.action), []).append(_op)

EVERY: list[Version] = [parse(text) for text in VERSIONS.lines]


def ranged(text: str) -> list[tuple[str, Version, Version]]:
    """(values, first, last) of `404 (2.1–2.57); 400, 404 (2.58–max)` or of a text without ranges."""
    parts = re.findall(r"([\d, ]*)\((\d+\.\d+)–(max|\d+\.\d+)\)", text)
    if not parts:
        return [(text, EVERY[0], EVERY[-1])]
    return [(values, parse(low), EVERY[-1] if high == "max" else parse(high)) for values, low, high in parts]


def numbers_at(text: str, version: Version) -> set[int]:
    return {
        int(number)
        for values, low, high in ranged(text)
        if low <= version <= high
        for number in re.findall(r"\d{3}", values)
    }


@pytest.mark.parametrize("key", sorted(ROWS), ids=shown)
def test_a_row_is_in_the_contract(key: Key) -> None:
    assert key in CONTRACT, f"append an entry for {shown(key)} to tests/contract/operations.json"
    if CONTRACT[key]["removed"]:
        assert all(410 in op.errors for op in ROWS[key] if isinstance(op.errors, tuple))


@pytest.mark.parametrize("key", sorted(ROWS), ids=shown)
def test_a_row_has_the_contracts_versions(key: Key) -> None:
    entry = CONTRACT[key]
    if entry["removed"]:
        return
    low = parse(entry["min_version"])
    high = parse(entry["max_version"]) if entry["max_version"] else EVERY[-1]  # null: no version has removed it
    for version in EVERY:
        served = any(version in op.range for op in ROWS[key])
        assert served == (low <= version <= high), f"{shown(key)} at {version}"


@pytest.mark.parametrize("key", sorted(ROWS), ids=shown)
def test_a_row_has_the_contracts_success_and_errors(key: Key) -> None:
    entry = CONTRACT[key]
    for version in EVERY:
        op = next((row for row in ROWS[key] if version in row.range), None)
        if op is None or entry["removed"]:
            continue
        success = OTHER_SUCCESS.get(entry["n"]) or numbers_at(entry["success"], version)
        assert at(op.ok, version) in success, f"{shown(key)} at {version}: {at(op.ok, version)}"
        errors: Any = at(op.errors, version)
        if shown(key) not in MORE_ERRORS:
            assert set(errors) == numbers_at(entry["errors"], version), f"{shown(key)} at {version}: {sorted(errors)}"


_OTHER_NAME = "409 for a name that must be unique, and for a zone to which 2.104 cannot pin"
MORE_ERRORS: dict[str, str] = {"PUT /servers/{}": _OTHER_NAME, "PUT /os-volumes_boot/{}": _OTHER_NAME}
"""Rows that declare other errors than the contract, with the reason."""


MORE_POLICIES: dict[str, set[str]] = {"POST /servers/{}/action migrate": {"compute:servers:resize:cross_cell"}}
"""Rules that Nova checks for an operation, in code that it shares with another, but does not document for it."""


@pytest.mark.parametrize("key", sorted(ROWS), ids=shown)
def test_a_row_names_the_contracts_policies(key: Key) -> None:
    named = {rule for op in ROWS[key] for rule in (op.policy, *op.also) if rule}
    assert named == set(CONTRACT[key]["policies"]) | MORE_POLICIES.get(shown(key), set())


def test_every_policy_a_row_names_is_a_rule() -> None:
    rules = {rule.name for rule in load_compute_rules()}
    named = {rule for op in OPS for rule in (op.policy, *op.also) if rule}
    assert named <= rules, "these need a default in kilonova/http/compute_policies.json"


def test_every_operation_has_a_row() -> None:
    assert sorted(CONTRACT.keys() - ROWS.keys()) == []


def test_every_deviation_says_what_is_kept() -> None:
    assert all(row["keep"] for row in DEVIATIONS)
