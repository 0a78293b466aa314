"""Every database compares text exactly and stores all of Unicode."""

from __future__ import annotations

import re
from datetime import datetime

import msgspec

from kilonova.core import clock
from kilonova.core.server import Server, ServerExtra
from kilonova.db.queries import flavors, keypairs, servers
from kilonova.db.queries.listing import server_lists
from kilonova.db.queries.listing.server_filters import ServerFilter
from kilonova.db.queries.listing.server_lists import Order
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server

LIKE_EACH_OTHER = ["a", "A", "á", "a ", "😀", "😁", "ß", "ss"]


def add(cell: Database, *rows: Server, tags: tuple[str, ...] = ()) -> None:
    with cell.write() as connection:
        for row in rows:
            servers.insert(connection, row, ServerExtra(), tags)


def names(cell: Database, wanted: ServerFilter, *keys: tuple[str, bool], after: Server | None = None) -> list[str]:
    order = Order(keys or (("display_name", False),))
    return [row.display_name for row in server_lists.list_page(cell, wanted, order, 100, after)]


def test_names_that_are_like_each_other_are_different_names(api: Database) -> None:
    row = {"user_id": "u", "type": "ssh", "fingerprint": "f", "public_key": "k"}
    for name in LIKE_EACH_OTHER:
        with api.write() as connection:
            keypairs.insert(connection, row | {"name": name})
    assert sorted(row.name for row in keypairs.list_page(api, "u", 100)) == sorted(LIKE_EACH_OTHER)
    first, *others = keypairs.list_page(api, "u", 100)
    assert keypairs.list_page(api, "u", 100, first.name) == others
    found = [keypairs.get(api, "u", name) for name in LIKE_EACH_OTHER]
    assert [row and row.name for row in found] == LIKE_EACH_OTHER
    with api.write() as connection:
        assert keypairs.delete(connection, "u", "A")
    assert keypairs.get(api, "u", "a") is not None


def test_tags_that_are_like_each_other_are_different_tags(cell: Database) -> None:
    made = server("s")
    add(cell, made, tags=tuple(LIKE_EACH_OTHER))
    assert sorted(servers.get_tags(cell, [made.uuid])[made.uuid]) == sorted(LIKE_EACH_OTHER)
    with cell.write() as connection:
        servers.replace_tags(connection, made.uuid, ["a"])
    for name in LIKE_EACH_OTHER:
        assert names(cell, ServerFilter(tags=[name])) == (["s"] if name == "a" else [])
        assert names(cell, ServerFilter(not_tags=[name])) == ([] if name == "a" else ["s"])


def test_an_expression_ignores_case(api: Database, cell: Database) -> None:
    add(cell, server("web-1"), server("WEB-2"), server("9"))
    assert sorted(names(cell, ServerFilter(regex={"display_name": "^web"}))) == ["WEB-2", "web-1"]
    assert sorted(names(cell, ServerFilter(regex={"display_name": "[12]$"}))) == ["WEB-2", "web-1"]
    assert names(cell, ServerFilter(regex={"vcpus": "^1$", "display_name": "9"})) == ["9"]
    with api.write() as connection:
        for name in ("small", "SMALL"):
            flavors.insert(connection, {"name": name, "flavorid": name, "memory_mb": 1, "vcpus": 1, "root_gb": 1})
    found = flavors.list_page(api, flavors.FlavorFilter(name="^s"), 10, None)
    assert sorted(row.name for row in found) == ["SMALL", "small"]


TEXTS = (
    "Rep.node-10", "rep node 2", "WEB_1", "web%1", "a" * 255, "a" * 40 + "!", "Ärger", "тест-٣", "😀x", "two\nlines",
    "a|b", "[x]\\/", "a-very-long-name-of-a-server",
)  # fmt: skip
PATTERNS = (
    "rep.node", "(?i)rep", "(?-i:rep)", "^web_1$", "B_1", "b%", "^A-VERY-long-name-of-a-server$", "äRGER", "^[а-я]+-",
    "ТЕСТ", r"-\d$", r"^\w+$", r"[\W]x", r"\bnode\b", r"\Brg", r"node\s\d", "a{300}", "^a{255}$", "a{,2}!", "^.x",
    "^(a+)+b|!", "a.*a.*a.*a.*a.*!", "two.lines", "(?s)two.lines", "(?m)^lines", r"\Aweb.1\Z", "^[^A-Z]", "(?P<n>eb)",
    "(?x) w e b", "web|rep", r"a\|b", r"[\]\\]/", r"\x41\u0072?!", "e.*?1$", "^(rep|web|)[._]", "x{", r"[^\x00-z]",
)  # fmt: skip


def test_an_expression_finds_on_every_database_what_python_finds(cell: Database) -> None:
    add(cell, *map(server, TEXTS))
    backtracking = {"^(a+)+b|!": "!", "a.*a.*a.*a.*a.*!": "a!"}  # equivalents that Python matches quickly
    for pattern in PATTERNS:
        expected = [text for text in TEXTS if re.search(backtracking.get(pattern, pattern), text, re.IGNORECASE)]
        assert sorted(names(cell, ServerFilter(regex={"display_name": pattern}))) == sorted(expected), pattern


def test_times_and_config_drives_are_matched_as_nova_stores_them(cell: Database) -> None:
    add(cell, server("a", launched_at=datetime(2026, 1, 2, 3, 4, 5, 600), config_drive=True), server("b"))
    for wanted in ({"launched_at": "^2026-01-02 03:04:05$"}, {"launched_at": r":\d5$"}, {"config_drive": "true"}):
        assert names(cell, ServerFilter(regex=wanted)) == ["a"], wanted


def test_servers_without_a_value_come_first_ascending_and_last_descending_also_over_pages(cell: Database) -> None:
    rows = [server("a", host="z"), server("b", host=None), server("c", host="y"), server("d", host=None)]
    add(cell, *rows)
    ascending, descending = ["b", "d", "c", "a"], ["a", "c", "b", "d"]
    tie = ("display_name", False)
    assert names(cell, ServerFilter(), ("host", False), tie) == ascending
    assert names(cell, ServerFilter(), ("host", True), tie) == descending
    for expected, down in ((ascending, False), (descending, True)):
        for at, marker in enumerate(expected):
            (uuid,) = (row.uuid for row in rows if row.display_name == marker)
            row = servers.get(cell, uuid)
            assert names(cell, ServerFilter(), ("host", down), tie, after=row) == expected[at + 1 :]


def test_what_a_server_is_comes_back_to_the_microsecond_and_the_emoji(cell: Database) -> None:
    made = server(
        "😀" * 255,
        display_description="é",
        metadata={"😀": "á", "k": "x" * 255},
        config_drive=True,
        locked_by="owner",
        launched_at=clock.utcnow(),
        flavor={"name": "f", "extra_specs": {}},
        network_info=[{"id": 1, "on": True, "details": {}, "profile": {}}],
        system_metadata={"image_x": "y"},
        attachments=[{"id": "v", "delete_on_termination": False}],
    )
    add(cell, made)
    found = servers.get(cell, made.uuid)
    assert found is not None
    assert found == msgspec.structs.replace(made, id=found.id)


def test_user_data_and_personality_of_the_greatest_size_are_kept(cell: Database) -> None:
    made, extra = server("s"), ServerExtra(user_data="u" * 65535, personality=[{"path": "p", "contents": "c" * 90_000}])
    with cell.write() as connection:
        servers.insert(connection, made, extra)
    assert servers.get_extras(cell, [made.uuid]) == {made.uuid: extra}
