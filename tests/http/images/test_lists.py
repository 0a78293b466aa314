"""Image lists match a reference implementation, and other projects' images do not slow them down."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from random import Random
from typing import Any
from urllib.parse import urlencode

import pytest

from kilonova.core import clock
from kilonova.embedded.images.app import build_image_row, make_app, make_context
from kilonova.embedded.images.tables import IMAGES, MEMBERS, metadata
from kilonova.sql.engine import Database
from tests.databases import KINDS, DatabasePool
from tests.http.images.client import ImageClient
from tests.http.images.reference_search import ReferenceSearch

VISIBILITIES = ("public", "private", "shared", "community")
STATUSES = ("accepted", "pending", "rejected")
PROJECTS = ("pdemo", "pother", "padmin")
TEXTS = ("a", "A", "á", 'b"', "b,c", "in:a", "x y", "☃")
START = clock.utcnow().replace(year=2026, month=1, day=1, microsecond=0)


def add(database: Database, random: Random, owner: str, count: int, **values: Any) -> list[str]:
    """Images of a project, made in the last two weeks of 2025; their ids."""
    rows = []
    for _ in range(count):
        row = build_image_row({"disk_format": "raw", **values}, owner)
        moment = START - timedelta(seconds=random.random() * 1e6)
        rows.append({**row, "created_at": moment, "updated_at": moment})
    with database.write() as connection:
        connection.execute(IMAGES.table.insert(), rows)
    return [row["id"] for row in rows]


def share(database: Database, images: list[str], project: str, status: str) -> None:
    rows = [
        {"image_id": image, "member_id": project, "status": status, "created_at": START, "updated_at": START}
        for image in images
    ]
    with database.write() as connection:
        connection.execute(MEMBERS.table.insert(), rows)


# -- cost ----------------------------------------------------------------------------------------------------------

LISTS = (
    "", "?limit=5&sort=name:asc", "?name=i", "?status=active", "?tag=t", "?colour=red", "?visibility=shared",
    "?visibility=private", "?visibility=public", "?member_status=accepted", "?owner=pother", "?size_min=5",
    "?created_at=gt:2025-12-25T00:00:00Z",
)  # fmt: skip


@contextmanager
def counted(database: Database) -> Iterator[list[int]]:
    """Counts the steps of SQLite's virtual machine for the reads inside, in hundreds."""
    steps = [0]

    def step() -> int:
        steps[0] += 1
        return 0

    with database.read() as connection:
        driver: Any = connection.driver
        driver.set_progress_handler(step, 100)
    yield steps
    driver.set_progress_handler(None, 100)


def cost(database: Database, client: ImageClient, query: str) -> int:
    with counted(database) as steps:
        client.get("/v2/images" + query)
    return steps[0]


def test_images_of_others_cost_a_members_lists_nothing(database: Database, demo: ImageClient) -> None:
    random = Random(1)
    add(database, random, "pdemo", 200, name="i")
    add(database, random, "padmin", 50, visibility="public")
    before = {query: cost(database, demo, query) for query in LISTS}
    assert before[""] > 10
    for visibility in ("private", "shared", "community"):
        made = add(database, random, "pother", 1700, name="i", visibility=visibility, tags=["t"], colour="red")
        if visibility == "shared":
            share(database, made, "pdemo", "pending")
    after = {query: cost(database, demo, query) for query in LISTS}
    assert {query: steps for query, steps in after.items() if steps > before[query] * 1.1 + 5} == {}


def test_a_page_reads_no_more_for_a_long_list_than_for_a_short_one(database: Database, demo: ImageClient) -> None:
    random = Random(1)
    add(database, random, "pdemo", 100)
    short = cost(database, demo, "?limit=20")
    marker = demo.get("/v2/images?limit=20")["images"][-1]["id"]
    add(database, random, "pdemo", 900)
    assert cost(database, demo, "?limit=20") <= short * 1.1 + 5
    assert cost(database, demo, f"?limit=20&marker={marker}") <= short * 1.5 + 5


@pytest.mark.parametrize("parameter", ["tag=t{}", "p{}=v"])
def test_many_filters_read_the_tags_and_properties_once(database: Database, demo: ImageClient, parameter: str) -> None:
    add(database, Random(1), "pdemo", 10, tags=[f"t{n}" for n in range(128)], **{f"p{n}": "v" for n in range(128)})
    one, many = ("?" + "&".join(parameter.format(127 - n) for n in range(size)) for size in (1, 48))
    assert len(demo.names(many)) == 10
    assert cost(database, demo, many) < 2 * cost(database, demo, one)


# -- answers -------------------------------------------------------------------------------------------------------


@pytest.fixture(params=KINDS)
def filled(request: pytest.FixtureRequest, shared: DatabasePool, tmp_path: Path) -> tuple[Any, ReferenceSearch]:
    """The image service with sixty varied images, and the reference search over them."""
    random, database = Random(7), shared.empty(request.param, "images", metadata)
    app = make_app(make_context(database, tmp_path / "bytes"))
    members: dict[tuple[str, str], str] = {}
    for number in range(60):
        values = {
            "name": random.choice((None, "a", "b", "c")),
            "visibility": random.choice(VISIBILITIES),
            "os_hidden": random.random() < 0.2,
            "protected": random.random() < 0.2,
            "min_ram": random.choice((0, 1, 2)),
            "disk_format": random.choice((None, "iso", "qcow2")),
            "tags": random.sample(TEXTS, 2),
            "colour": random.choice(TEXTS),
            random.choice(TEXTS): "x",
        }
        (image,) = add(database, random, random.choice(PROJECTS), 1, **values)
        if number % 3 == 0:
            with database.write() as connection:
                IMAGES.update(connection, image, {"status": "active", "size": random.choice((0, 1, 5))})
        if values["visibility"] == "shared":
            project, status = random.choice(PROJECTS), random.choice(STATUSES)
            share(database, [image], project, status)
            members[image, project] = status
    every = ImageClient(app, "pnone", ("admin",))
    images = [
        image
        for hidden in ("true", "false")
        for image in every.get(f"/v2/images?visibility=all&limit=1000&os_hidden={hidden}")["images"]
    ]
    assert len(images) == 60
    return app, ReferenceSearch(images, members)


def query_of(random: Random) -> list[tuple[str, str]]:
    """Return a random query: up to three filters, and sometimes visibility, member status, hidden or sort."""
    moment = (START - timedelta(days=random.randrange(12))).isoformat() + "Z"
    filters = [
        ("name", random.choice(("a", "b", "in:a,c", 'in:"a",b'))),
        ("owner", random.choice(PROJECTS)),
        ("status", random.choice(("active", "in:active,queued"))),
        ("tag", random.choice(TEXTS)),
        ("disk_format", random.choice(("iso", "in:iso,raw"))),
        ("colour", random.choice(TEXTS)),
        (random.choice(TEXTS), "x"),
        ("protected", random.choice(("true", "false"))),
        ("min_ram", random.choice("012")),
        ("size_min", random.choice("016")),
        ("size_max", random.choice("016")),
        ("min_ram_min", "1"),
        ("created_at", random.choice(("gt:", "gte:", "lt:", "lte:", "eq:", "neq:")) + moment),
    ]
    found = random.sample(filters, random.choice((0, 0, 1, 1, 2, 3)))
    for name, values in (
        ("visibility", (*VISIBILITIES, "all")),
        ("member_status", (*STATUSES, "all")),
        ("os_hidden", ("true", "false")),
        ("sort", ("name:asc", "name:desc", "size:asc,name:desc", "disk_format:desc", "created_at:asc", "status:asc")),
    ):
        if random.random() < 0.4:
            found.append((name, random.choice(values)))
    return found


@pytest.mark.slow
def test_lists_and_their_pages_match_the_reference_search(filled: tuple[Any, ReferenceSearch]) -> None:
    app, slow = filled
    random, found = Random(11), 0
    callers = [
        ImageClient(app, "pdemo"),
        ImageClient(app, "pother"),
        ImageClient(app, "padmin", ("admin", "member", "reader")),
    ]
    for _ in range(100):
        caller, query, limit = random.choice(callers), query_of(random), random.choice((3, 7, 100))
        expected, listed = slow.ids(caller, query), []
        path = f"/v2/images?limit={limit}&{urlencode(query)}"
        while path:
            page = caller.get(path)
            listed += [image["id"] for image in page["images"]]
            path = page.get("next")
        assert listed == expected, (caller.project, query)
        found += len(listed)
    assert found > 200
