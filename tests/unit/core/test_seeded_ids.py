"""Seeded ids are reproducible, even while other threads generate ids."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from kilonova.core import ids
from kilonova.core.context import Context


def drawn(disturb: bool) -> list[str]:
    ids.seed(7)
    try:
        with ThreadPoolExecutor(1) as pool:
            found = []
            for _ in range(3):
                if disturb:
                    pool.submit(ids.new_uuid).result()
                found.append(ids.new_uuid())
            return found
    finally:
        ids.seed(None)


@pytest.mark.integration
def test_other_threads_do_not_change_what_a_seed_gives() -> None:
    assert drawn(disturb=True) == drawn(disturb=False)


@pytest.mark.integration
def test_other_threads_keep_the_systems_randomness() -> None:
    ids.seed(7)
    try:
        with ThreadPoolExecutor(1) as pool:
            assert pool.submit(ids.new_uuid).result() != drawn(disturb=False)[0]
    finally:
        ids.seed(None)


def test_the_id_of_a_request_comes_from_the_seed_too() -> None:
    try:
        found = []
        for _ in range(2):
            ids.seed(7)
            found.append(Context(overwrite=False).request_id)
    finally:
        ids.seed(None)
    assert found[0] == found[1]
    assert ids.is_request_id(found[0])
