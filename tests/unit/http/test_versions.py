"""Microversions: numbers, ranges, values that change, and the choice of one per request."""

from __future__ import annotations

from traceback import walk_tb

import pytest

from kilonova.http.operation import Op
from kilonova.http.versions import (
    ALWAYS,
    NamesSince,
    Negotiator,
    Since,
    VersionMalformed,
    Versions,
    VersionUnsupported,
    at,
    between,
    format_version,
    parse,
    span,
)
from tests.unit.http.app_requests import app, ask

COMPUTE = Versions("compute", {"2.1": "a", "2.2": "b", "2.104": "c"}, legacy_header="X-OpenStack-Nova-API-Version")


@pytest.mark.parametrize(("text", "version"), [("2.1", (2, 1)), ("2.10", (2, 10)), ("2.0", (2, 0)), ("13.4", (13, 4))])
def test_a_version_is_two_numbers(text: str, version: tuple[int, int]) -> None:
    assert parse(text) == version
    assert format_version(version) == text


@pytest.mark.parametrize(
    "text",
    [
        "",
        "2",
        "2.",
        ".1",
        "2.01",
        "02.1",
        "2.1.0",
        "2.1 ",
        " 2.1",
        "2.1\n",
        "2,1",
        "-2.1",
        "2.-1",
        "0.1",
        "two.one",
        "2.1a",
        "٢.١",
        "latest",
        "2.00",
    ],
)
def test_anything_else_is_malformed(text: str) -> None:
    with pytest.raises(VersionMalformed):
        parse(text)


@pytest.mark.parametrize(
    ("text", "inside", "outside"),
    [
        ("2.3", [(2, 3), (2, 99)], [(2, 2)]),
        ("-2.35", [(2, 1), (2, 35)], [(2, 36)]),
        ("2.32-2.32, 2.42-", [(2, 32), (2, 42), (2, 104)], [(2, 31), (2, 33), (2, 41)]),
        ("2.32-2.36, 2.42-", [(2, 36), (2, 42)], [(2, 37), (2, 41)]),
    ],
)
def test_a_span_is_intervals_with_both_ends(
    text: str, inside: list[tuple[int, int]], outside: list[tuple[int, int]]
) -> None:
    found = span(text)
    assert all(version in found for version in inside)
    assert not any(version in found for version in outside)


def test_versions_are_numbers_not_texts() -> None:
    assert (2, 10) in span("2.9")
    assert (2, 9) not in span("2.10")


def test_a_span_shows_itself() -> None:
    assert str(span("2.32-2.32, 2.42-")) == "2.32, 2.42–"
    assert str(span("-2.35")) == "–2.35"
    assert span("-2.35").phrase == "up to 2.35"
    assert span("2.32-2.32, 2.42-").phrase == "at 2.32 and from 2.42 on"
    assert span("2.3-2.5").phrase == "from 2.3 to 2.5"
    assert (span("2.3").first, span("2.3").last) == ((2, 3), None)


def test_a_range_without_bounds_has_every_version() -> None:
    assert between(None, None) is ALWAYS
    assert (1, 0) in ALWAYS


def test_a_value_that_changes_is_the_newest_that_has_begun() -> None:
    code = Since(200, ("2.2", 201), ("2.10", 202))
    assert [code.at(version) for version in ((2, 1), (2, 2), (2, 9), (2, 10))] == [200, 201, 201, 202]
    assert code.at(None) == 200
    assert code.values() == (200, 201, 202)
    assert at(7, (2, 1)) == 7


def test_names_that_came_one_after_the_other_are_known_from_their_version_on() -> None:
    names = NamesSince({"ip": "2.1", "ip6": "2.5", "tags": "2.26"})
    assert list(names.at((2, 4))) == ["ip"]
    assert list(names.at((2, 25))) == ["ip", "ip6"]
    assert list(names.at(None)) == ["ip", "ip6", "tags"]


NEW, OLD = "HTTP_OPENSTACK_API_VERSION", "HTTP_X_OPENSTACK_NOVA_API_VERSION"


@pytest.mark.parametrize(
    ("headers", "version"),
    [
        ({}, (2, 1)),
        ({NEW: "compute 2.2"}, (2, 2)),
        ({NEW: "compute latest"}, (2, 104)),
        ({NEW: "Compute 2.2"}, (2, 2)),
        ({NEW: "volume 3.1, compute 2.2, image 2.9"}, (2, 2)),
        ({NEW: "compute 2.1, compute 2.2"}, (2, 2)),
        ({NEW: "compute 2.2,"}, (2, 2)),
        ({NEW: "  compute   2.2  "}, (2, 2)),
        ({NEW: "volume 3.1"}, (2, 1)),
        ({NEW: "2.2"}, (2, 1)),
        ({NEW: "compute"}, (2, 1)),
        ({NEW: ""}, (2, 1)),
        ({OLD: "2.2"}, (2, 2)),
        ({OLD: "latest"}, (2, 104)),
        ({OLD: "2.1, 2.2"}, (2, 2)),
        ({NEW: "compute 2.2", OLD: "2.104"}, (2, 2)),
        ({NEW: "volume 3.1", OLD: "2.2"}, (2, 2)),
    ],
)
def test_the_headers_choose(headers: dict[str, str], version: tuple[int, int]) -> None:
    found = Negotiator(COMPUTE).negotiate(headers)
    assert found.error is None
    assert found.version == version
    assert dict(found.headers)["OpenStack-API-Version"] == f"compute {format_version(version)}"
    assert dict(found.headers)["X-OpenStack-Nova-API-Version"] == format_version(version)
    assert [value for name, value in found.headers if name == "Vary"] == [
        "OpenStack-API-Version",
        "X-OpenStack-Nova-API-Version",
    ]


@pytest.mark.parametrize(
    "text", ["compute 2", "compute 2.01", "compute abc", "compute 2.1 2.2", "compute 2.1.1", "compute LATEST"]
)
def test_a_malformed_header_is_refused_without_an_echo(text: str) -> None:
    found = Negotiator(COMPUTE).negotiate({NEW: text})
    assert isinstance(found.error, VersionMalformed)
    assert found.headers == ()
    assert found.error.status == 400


def test_a_version_that_is_refused_again_and_again_leaves_nothing_in_memory() -> None:
    service = app(Op("GET", "/x", lambda req: {}))
    depths = set()
    for _ in range(3):
        assert ask(service, "GET", "/x", version="9.9").status == 406
        error = service.negotiate({NEW: "compute 9.9"}).error
        assert error is not None
        depths.add(sum(1 for _ in walk_tb(error.__traceback__)))
    assert len(depths) == 1, "the error that is kept for the next request holds the requests before it"


@pytest.mark.parametrize("text", ["2.0", "2.105", "1.1", "3.0", "99999999999.1"])
def test_a_version_out_of_range_is_refused_and_echoed(text: str) -> None:
    found = Negotiator(COMPUTE).negotiate({NEW: f"compute {text}"})
    assert isinstance(found.error, VersionUnsupported)
    assert found.error.status == 406
    assert all(words in found.error.text for words in (text, "2.1", "2.104"))
    assert dict(found.headers)["OpenStack-API-Version"] == f"compute {text}"


def test_a_service_without_an_old_header_reads_and_echoes_only_its_own() -> None:
    found = Negotiator(Versions("placement", {"1.0": "", "1.39": ""})).negotiate({OLD: "1.39"})
    assert found.version == (1, 0)
    assert found.headers == (("OpenStack-API-Version", "placement 1.0"), ("Vary", "OpenStack-API-Version"))


def test_the_cost_of_many_distinct_headers_is_bounded() -> None:
    negotiator = Negotiator(COMPUTE)
    for number in range(3000):
        negotiator.negotiate({NEW: f"compute 2.{number}9x"})
    assert len(negotiator._known) <= 1000
