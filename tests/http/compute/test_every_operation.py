"""Every Compute API operation honours its declared microversion range and its declared 404 response."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import pairwise

import pytest

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import VERSIONS
from kilonova.http.operation import AnyOp
from kilonova.http.versions import Version, at, format_version, parse
from tests.http.bad_input.request_bodies import build_minimal_value
from tests.http.bad_input.services import BY_NAME, Case
from tests.support.compute_client import ComputeClient

pytestmark = pytest.mark.slow(sample=5)
EVERY = [parse(text) for text in VERSIONS.lines]
ELSEWHERE = {
    "/os-aggregates/{id}": "ids are numbers",
    "/os-assisted-volume-snapshots/{id}": "the query has to describe the snapshot",
    "/os-console-auth-tokens/{id}": "every token is refused until 2.30",
    "/os-services/{id}": "ids were numbers",
    "/images/{image_id}/metadata/{id}": "the key in the path has to be the one in the body",
}
"""Paths whose 404 needs another request than the general one, with the reason. They have tests of their own."""


def key(op: AnyOp) -> tuple[str, str, str | None]:
    return op.method, op.path, op.action


def case(op: AnyOp, version: Version) -> Case:
    return Case(BY_NAME["compute"], op, format_version(version))


def body(op: AnyOp, version: Version) -> bytes:
    """Return the smallest body that the operation accepts, or empty bytes if it takes none."""
    kind = at(op.body, version)
    value = None if kind is None else build_minimal_value(kind.schema(version))
    if op.action:
        return json.dumps({op.action: value}).encode()
    return b"" if kind is None else json.dumps(value).encode()


def iter_out_of_range_cases() -> Iterator[Case]:
    """Each operation one version before its first and one after its last."""
    served: dict[tuple[str, str, str | None], set[Version]] = {}
    for op in OPS:
        served.setdefault(key(op), set()).update(version for version in EVERY if version in op.range)
    for op in OPS:
        for version, following in pairwise(EVERY):
            if version in op.range and following not in served[key(op)]:
                yield case(op, following)
            if following in op.range and version not in served[key(op)]:
                yield case(op, version)


def iter_not_found_cases() -> Iterator[Case]:
    """Yield each operation that can return 404 for a path ID, at its first and its last microversion."""
    for op in OPS:
        if "{" not in op.path or op.path.startswith(tuple(ELSEWHERE)):
            continue
        known = [version for version in EVERY if version in op.range and 404 in at(op.errors, version)]
        yield from (case(op, version) for version in dict.fromkeys(known[:1] + known[-1:]))


@pytest.mark.parametrize("asked", iter_out_of_range_cases(), ids=str)
def test_an_operation_does_not_exist_outside_its_versions(asked: Case, admin: ComputeClient) -> None:
    status, document = asked.send(admin, body(asked.op, asked.op.range.first or EVERY[0]))
    assert status == 404
    assert "does not exist at microversion" in document["itemNotFound"]["message"]


@pytest.mark.parametrize("asked", iter_not_found_cases(), ids=str)
def test_an_operation_returns_404_for_an_unknown_id(asked: Case, admin: ComputeClient) -> None:
    assert asked.number
    status, document = asked.send(admin, body(asked.op, asked.number))
    assert (status, document["itemNotFound"]["code"]) == (404, 404)
