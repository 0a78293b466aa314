"""Lists of servers: filters on addresses, and pages in the order of each sort key."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kilonova.api.compute.server_schemas import EFFECTIVE_SORT_KEYS
from tests.support.compute_client import ComputeClient
from tests.support.resources import NETWORK, boot_bare, delete, network

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture(scope="module")
def fixed(demo: ComputeClient) -> Iterator[dict[str, str]]:
    """Three servers with a port, by their address."""
    made = [boot_bare(demo.at("2.96"), name=name, networks=[{"uuid": network(demo)}])["id"] for name in ("b", "a", "b")]
    ports = [demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"][0] for server in made]
    yield {port["fixed_ips"][0]["ip_address"]: port["device_id"] for port in ports}
    for server in made:
        delete(demo, server)


def listed(client: ComputeClient, query: str) -> list[str]:
    return [row["id"] for row in client.get(f"/servers?{query}")["servers"]]


def test_an_address_finds_its_server_whole_in_part_and_as_an_expression(
    demo: ComputeClient, alt: ComputeClient, fixed: dict[str, str]
) -> None:
    for address, server in fixed.items():
        assert server in listed(demo, f"ip={address}")
        assert listed(demo, f"ip=^{address}$") == [server]
        assert listed(alt, f"ip={address}") == []
    start = next(iter(fixed)).rsplit(".", 1)[0]
    newest_first = list(fixed.values())[::-1]
    assert listed(demo, f"ip={start}.") == listed(demo, f"ip=^{start}.[0-9]*$") == newest_first
    assert listed(demo, "ip=9.9.9.9") == listed(demo.at("2.5"), f"ip6={start}") == []
    assert "regular expression in Python's syntax" in demo.refused(400, "GET", "/servers?ip=(")


def test_an_address_that_a_server_gives_up_no_longer_finds_it(demo: ComputeClient) -> None:
    server = boot_bare(demo.at("2.96"), networks=[{"uuid": network(demo)}])["id"]
    (port,) = demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    address = port["fixed_ips"][0]["ip_address"]
    assert listed(demo, f"ip=^{address}$") == [server]
    delete(demo, server)
    assert listed(demo, f"ip=^{address}$") == []


@pytest.mark.slow
@pytest.mark.parametrize("direction", ["asc", "desc"])
def test_pages_in_the_order_of_any_sort_key_have_each_server_once(
    admin: ComputeClient, fixed: dict[str, str], direction: str
) -> None:
    newer = admin.at("2.96")
    for key in EFFECTIVE_SORT_KEYS.since:
        query = f"all_tenants=1&sort_key={key}&sort_dir={direction}"
        everything = listed(newer, query)
        found: list[str] = []
        while page := listed(newer, f"{query}&limit=2" + (f"&marker={found[-1]}" if found else "")):
            found += page
        assert found == everything
        assert set(fixed.values()) <= set(found)


def test_servers_with_the_same_value_are_sorted_by_time(demo: ComputeClient, fixed: dict[str, str]) -> None:
    first, second, third = fixed.values()
    assert listed(demo, "sort_key=display_name&sort_dir=asc&name=^[ab]$") == [second, first, third]
    assert listed(demo, "sort_key=display_name&sort_dir=desc&name=^[ab]$") == [third, first, second]


def test_the_next_link_keeps_repeated_parameters_in_their_order(demo: ComputeClient, fixed: dict[str, str]) -> None:
    first, second, third = fixed.values()
    query = "sort_key=display_name&sort_dir=desc&sort_key=created_at&sort_dir=asc&status=ACTIVE&status=ERROR&limit=1"
    found: list[str] = []
    while (page := demo.get(f"/servers?{query}"))["servers"]:
        found.append(page["servers"][0]["id"])
        query = page["servers_links"][0]["href"].partition("?")[2]
    assert found == [first, third, second]
    assert query == (
        f"limit=1&marker={second}&sort_dir=desc&sort_dir=asc&sort_key=display_name&sort_key=created_at"
        "&status=ACTIVE&status=ERROR"
    )


def test_a_repeated_tag_filter_uses_its_last_value(demo: ComputeClient, fixed: dict[str, str]) -> None:
    newer = demo.at("2.26")
    first, second, third = fixed.values()
    for server, tag in ((first, "x"), (second, "y")):
        newer.ok("PUT", f"/servers/{server}/tags/{tag}")
    for name in ("tags", "tags-any"):
        assert listed(newer, f"{name}=x&{name}=y") == [second]
    for name in ("not-tags", "not-tags-any"):
        assert listed(newer, f"{name}=x&{name}=y") == [third, first]
    assert listed(newer, "tags=,") == listed(newer, "tags=x,") == []


@pytest.mark.parametrize("query", ["tags=", "tags-any=", "not-tags=", "not-tags-any=", "locked=", "locked=%20"])
def test_an_empty_filter_on_tags_or_locks_is_refused(demo: ComputeClient, query: str) -> None:
    assert query.partition("=")[0] in demo.at("2.73").refused(400, "GET", f"/servers?{query}")


def test_an_empty_launch_index_matches_every_server(admin: ComputeClient, fixed: dict[str, str]) -> None:
    assert set(listed(admin, "all_tenants=1&launch_index=")) == set(fixed.values())
    assert listed(admin, "all_tenants=1&launch_index=7") == []


def test_a_deleted_server_has_no_host_status_and_no_addresses(admin: ComputeClient, demo: ComputeClient) -> None:
    server = boot_bare(demo, networks="auto")["id"]
    path = f"/servers/detail?all_tenants=1&uuid={server}"
    assert [row["host_status"] for row in admin.at("2.16").get(path)["servers"]] == ["UP"]
    delete(demo, server)
    (deleted,) = admin.at("2.16").get(f"{path}&deleted=true")["servers"]
    assert (deleted["host_status"], deleted["addresses"]) == ("", {})
