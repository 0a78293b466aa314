"""Server lists give the same results whichever index the database uses."""

from __future__ import annotations

import random
import re
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from kilonova.core.server import Server, ServerExtra
from kilonova.db.cell_schema.server_indexes import INDEXED
from kilonova.db.queries import servers
from kilonova.db.queries.listing import server_lists, server_search
from kilonova.db.queries.listing.server_filters import ServerFilter
from kilonova.db.queries.listing.server_lists import Order
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server

START = datetime(2026, 1, 1)
NAMES = ("web", "web-1", "db.1", "x")
PATTERNS = ("web", "^web$", "^web", "1$", r"db\.1", "[wx]", "none")
ADDRESSES = ("10.0.0.1", "110.0.0.12", "10.0.1.1", "fd00::1")
IPS = ("10.0.0.1", "^10.0.0.1$", "10.0", "^10", "1[0-2]", "fd00::", "9.9")
TAGS = ("a", "b")


@pytest.fixture
def rng() -> random.Random:
    return random.Random(20)


@pytest.fixture(params=[1, server_search.MAX_SORTED], ids=["many", "few"])
def few(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lists are read in their order, or from the filter that fewest servers match."""
    monkeypatch.setattr(server_search, "MAX_SORTED", request.param)


def some_server(rng: random.Random, number: int) -> Server:
    """A server that has each value in common with others."""
    created = START + timedelta(seconds=number // 3)
    address = rng.choice(ADDRESSES)
    return server(
        rng.choice(NAMES),
        created_at=created,
        updated_at=rng.choice((None, created + timedelta(seconds=rng.randrange(20)))),
        project_id=rng.choice("pq"),
        host=rng.choice((None, "h1", "h2")),
        vm_state=rng.choice(("active", "error", "soft-delete")),
        task_state=rng.choice((None, None, "deleting")),
        locked_by=rng.choice((None, "owner")),
        power_state=rng.choice((0, 1, 4)),
        network_info=[{"fixed_ips": [{"address": address, "version": 6 if ":" in address else 4}]}],
    )


@pytest.fixture
def known(cell: Database, rng: random.Random) -> dict[str, tuple[Server, set[str]]]:
    """Servers with their tags, of which some are deleted."""
    tags = {}
    for number in range(90):
        made = some_server(rng, number)
        tags[made.uuid] = set(rng.sample(TAGS, rng.randrange(3)))
        with cell.write() as connection:
            servers.insert(connection, made, ServerExtra(), tags[made.uuid])
            if not rng.randrange(4):
                servers.mark_deleted(connection, made.uuid, START + timedelta(seconds=rng.randrange(25)))
    return {row.uuid: (row, tags[row.uuid]) for row in servers.get_many(cell, list(tags))}


def some_filter(rng: random.Random) -> ServerFilter:
    """Up to three conditions of all kinds."""
    some: dict[str, Any] = {
        "exact": rng.choice(({"host": ["h1"]}, {"vm_state": ["active", "error"]}, {"task_state": ["deleting"]})),
        "regex": rng.choice(
            ({"display_name": rng.choice(PATTERNS)}, {"power_state": "[14]"}, {"created_at": "00:0[1-5]"})
        ),
        "addresses": {rng.choice((4, 4, 6)): rng.choice(IPS)},
        "changed_since": START + timedelta(seconds=rng.randrange(50)),
        "changed_before": START + timedelta(seconds=rng.randrange(50)),
        "soft_deleted": True,
        "locked": rng.choice((True, False)),
        "tags": rng.sample(TAGS, 2),
        "tags_any": rng.sample(TAGS, 1),
        "not_tags": rng.sample(TAGS, 2),
        "not_tags_any": rng.sample(TAGS, 1),
    }
    chosen = {name: some[name] for name in rng.sample(list(some), rng.randrange(4))}
    if rng.randrange(2):
        chosen["exact"] = chosen.get("exact", {}) | {"project_id": ["p"]}
    return ServerFilter(**chosen, deleted=rng.choice((False, False, True, None)))


def matches(row: Server, tags: set[str], wanted: ServerFilter) -> bool:
    """The rule for each condition, in Python."""
    changed = row.updated_at or row.created_at
    fixed = [(one["version"], one["address"]) for vif in row.network_info for one in vif["fixed_ips"]]
    texts = {"created_at": str(row.created_at), "power_state": str(row.power_state), "display_name": row.display_name}
    return all((
        wanted.deleted in (None, row.deleted) or (wanted.soft_deleted and row.vm_state == "soft-delete"),
        wanted.deleted is not False or wanted.soft_deleted or row.vm_state != "soft-delete",
        all(getattr(row, name) in values for name, values in wanted.exact.items()),
        all(re.search(pattern, texts[name], re.IGNORECASE) for name, pattern in wanted.regex.items()),
        all(
            not row.deleted and any(version == one and re.search(pattern, text) for one, text in fixed)
            for version, pattern in wanted.addresses.items()
        ),
        wanted.changed_since is None or changed >= wanted.changed_since,
        wanted.changed_before is None or changed <= wanted.changed_before,
        wanted.locked in (None, row.locked_by is not None),
        set(wanted.tags) <= tags,
        not wanted.tags_any or tags & set(wanted.tags_any),
        not wanted.not_tags or not set(wanted.not_tags) <= tags,
        not tags & set(wanted.not_tags_any),
    ))  # fmt: skip


@pytest.mark.slow
@pytest.mark.usefixtures("few")
def test_any_filters_and_sort_keys_give_the_same_pages_as_in_python(
    cell: Database, known: dict[str, tuple[Server, set[str]]], rng: random.Random
) -> None:
    for _ in range(25):
        wanted = some_filter(rng)
        keys = rng.sample(INDEXED, rng.choice((0, 1, 1, 1, 2)))
        order = Order(tuple((key, rng.choice((True, False))) for key in keys)) if keys else Order()
        expected = order.sorted(row for row, tags in known.values() if matches(row, tags, wanted))
        found: list[Server] = []
        while page := server_lists.list_page(cell, wanted, order, 7, found[-1] if found else None):
            found += page
            assert len(found) <= len(expected), (wanted, order)
        assert [row.id for row in found] == [row.id for row in expected], (wanted, order)


@pytest.mark.usefixtures("known")
def test_a_pattern_is_not_compared_with_more_servers_than_allowed(
    cell: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server_search, "MAX_SORTED", 10)
    monkeypatch.setattr(server_search, "MAX_SEARCHED", 20)
    names, addresses = ServerFilter(regex={"display_name": "web"}), ServerFilter(addresses={4: "10.0"})
    for wanted in (names, addresses):
        with pytest.raises(server_search.SearchTooWide, match="at most 20 servers"):
            server_lists.list_page(cell, wanted, Order(), 1)
    assert server_lists.list_page(cell, replace(names, exact={"host": ["nowhere"]}), Order(), 1) == []
