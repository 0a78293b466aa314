"""The stored usage totals of projects always agree with their allocations."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from kilonova.core import ids
from kilonova.operate.placement import integrity_check
from kilonova.placement.store import claims, project_usages
from kilonova.placement.store.allocation_queries import Usage
from kilonova.placement.store.allocation_queries import get_project_usages as usages_of
from kilonova.placement.store.claims import Claim
from kilonova.placement.store.schema import project_usages as sums
from tests.support.concurrency import run_threads
from tests.unit.placement.store.conftest import Store


def usages(store: Store, project: str, user: str | None = None) -> dict[str, Usage]:
    with store.database.read() as c:
        assert project_usages.find_differences(c) == []
        return usages_of(c, project, user)


def test_usage_follows_claims_owners_and_releases(store: Store) -> None:
    host, consumer = store.provider("host", VCPU=10, MEMORY_MB=100), ids.new_uuid()
    store.claim(consumer, {host: {"VCPU": 2, "MEMORY_MB": 10}})
    store.claim(ids.new_uuid(), {host: {"VCPU": 1}})
    assert usages(store, "p") == {"INSTANCE": Usage(2, {"VCPU": 3, "MEMORY_MB": 10})}
    assert usages(store, "p", "u") == usages(store, "p")
    store.write(Claim(consumer, {host: {"VCPU": 5}}, "q", "v", "MIGRATION"))
    assert usages(store, "p") == {"INSTANCE": Usage(1, {"VCPU": 1})}
    assert usages(store, "q", "v") == {"MIGRATION": Usage(1, {"VCPU": 5})}
    claims.release(store.writer, consumer)
    assert usages(store, "q") == {}
    assert usages(store, "p", "other") == {}


@pytest.mark.integration
def test_usage_is_exact_after_parallel_claims_and_releases_of_one_project(store: Store) -> None:
    host, left = store.provider("host", VCPU=1000), list[str]()

    def work() -> None:
        for turn in range(9):
            consumer = ids.new_uuid()
            store.claim(consumer, {host: {"VCPU": 3}})
            if turn % 3:
                claims.release(store.writer, consumer)
            else:
                left.append(consumer)

    run_threads([threading.Thread(target=work) for _ in range(6)])
    assert usages(store, "p") == {"INSTANCE": Usage(len(left), {"VCPU": 3 * len(left)})}


def test_an_audit_finds_wrong_sums_and_repairs_them(store: Store) -> None:
    host = store.provider("host", VCPU=10)
    store.claim(ids.new_uuid(), {host: {"VCPU": 2}})
    right = usages(store, "p")
    with store.database.write() as c:
        c.execute(sums.update(), {"used": 7})
    found: list[Any] = [one for one in integrity_check.audit(store.database) if one.check == integrity_check.PROJECT]
    assert len(found) == 2
    assert integrity_check.repair(store.writer, found[0])
    assert usages(store, "p") == right
