"""Lists of the embedded services read what they return, not all resources of the cloud."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from typing import Any, Final

import pytest
import sqlalchemy as sa

from kilonova.embedded import list_queries
from kilonova.embedded.list_queries import EVERYTHING, Conditions, fetch_page, match_columns
from kilonova.embedded.network import tables
from kilonova.embedded.network.ports import PORT
from kilonova.embedded.network.tables import PORTS
from kilonova.sql.engine import Database
from tests.databases import DatabasePool
from tests.query_cost import ReadMeter, analyse

pytestmark = pytest.mark.slow(sample=3)
MANY: Final = 3600
PAGE: Final = 5
START: Final = datetime(2026, 1, 1)
RARE: Final = {
    "name": "rare", "description": "rare", "device_owner": "rare", "binding_host_id": "rare", "status": "DOWN",
    "binding_vnic_type": "direct", "admin_state_up": False, "port_security_enabled": False, "revision_number": 9,
}  # fmt: skip
"""Values that few ports have."""


def network(number: int) -> str:
    """Network 0 is that of `large`, and has ports of every project. The others have none."""
    return f"00000000-0000-4000-8000-{number:012d}"


def a_port(number: int) -> dict[str, Any]:
    """The newest ports are those of `late`."""
    when = START + timedelta(seconds=number)
    common = {name: getattr(PORTS.c[name].default, "arg", 1) for name in RARE}
    return {
        "id": f"{number * 7919 % 2**32:08x}-0000-4000-8000-000000000000",
        "project_id": "late" if number > MANY * 0.8 else "large",
        "created_at": when,
        "updated_at": when,
        "network_id": network(0),
        "mac_address": f"fa:16:3e:00:{number >> 8:02x}:{number & 255:02x}",
        "device_id": f"server-{number}",
        **{name: [] for name in ("fixed_ips", "security_groups", "allowed_address_pairs", "extra_dhcp_opts")},
        "binding_profile": {"large": "x" * 1500},
        **(RARE if number % 300 == 7 else common),
    }


@pytest.fixture(scope="module", params=["sqlite", "postgresql", "mariadb"])
def cloud(shared: DatabasePool, request: pytest.FixtureRequest) -> Iterator[Database]:
    """A network service with many ports and fresh statistics."""
    database = shared.empty(request.param, "network", tables.METADATA)
    ports = [a_port(number) for number in range(MANY)]
    common = {"created_at": START, "updated_at": START, "mtu": 1500}
    with database.write() as c:
        owners = {0: "large", 1: "large", 2: "late"}
        rows = [{"id": network(number), "project_id": owner, **common} for number, owner in owners.items()]
        c.execute(sa.insert(tables.NETWORKS), rows)
        subnet = {
            "id": network(9),
            "network_id": network(0),
            "project_id": "large",
            "ip_version": 4,
            "cidr": "10.0.0.0/8",
        }
        empty: dict[str, Any] = {name: [] for name in ("allocation_pools", "dns_nameservers", "host_routes")}
        tables.subnets.insert(c, {**subnet, **empty, "created_at": START, "updated_at": START})
        c.execute(sa.insert(PORTS), ports)
        c.execute(
            sa.insert(tables.ALLOCATIONS),
            [
                {
                    "subnet_id": network(9),
                    "key": f"{n:032x}",
                    "ip_address": f"10.0.{n >> 8}.{n & 255}",
                    "port_id": port["id"],
                }
                for n, port in enumerate(ports)
            ],
        )
    analyse(database, "ports", "ip_allocations", "networks")
    yield database
    shared.empty(request.param, "network", tables.METADATA)


@pytest.fixture
def least(cloud: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., list[Any]]]:
    """Reads a page, and fails if that took a third of what a scan of all ports does."""
    monkeypatch.setattr(list_queries, "MAX_SORTED_ROWS", 10 * PAGE)
    engine = sa.create_engine(cloud.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        scan = ReadMeter(connection)
        scan.execute(sa.select(sa.func.count()).where(PORTS.c.fixed_ips.is_not(None)))

        def check(wanted: Conditions, *order: tuple[str, bool], marker: str | None = None) -> list[Any]:
            meter: Any = ReadMeter(connection)
            found = fetch_page(meter, PORTS, wanted, order, PAGE, marker)
            assert meter.cost < scan.cost / 3, (scan.cost, "\n".join(meter.texts))
            return found

        yield check
    engine.dispose()


def seen_by(project: str) -> Conditions:
    """Return the conditions that select the ports visible to an ordinary user of the project."""
    return PORT.visible & Conditions(values={"me": project})


def test_no_filter_makes_a_list_read_all_ports(least: Callable[..., Any]) -> None:
    for name, value in (RARE | {"device_id": "server-7", "mac_address": a_port(7)["mac_address"]}).items():
        for seen in (EVERYTHING, seen_by("large")):
            assert least(match_columns({name: value}) & seen)
            assert least(match_columns({name: value}) & seen, ("name", True))
    assert least(match_columns({"network_id": network(0), "project_id": "late"}))
    assert least(match_columns({"device_id": [f"server-{number}" for number in range(50)]}))
    address = PORT.filters["fixed_ips"](["ip_address=10.0.0.7"])
    assert least(address & match_columns({"network_id": network(0)}))


def test_no_sort_key_makes_a_page_read_all_ports(cloud: Database, least: Callable[..., Any]) -> None:
    with cloud.read() as c:
        marker = fetch_page(c, PORTS, EVERYTHING, (), MANY // 2, None)[-1]["id"]
    without_values = ("qos_policy_id", "qos_network_policy_id")  # SQLite reads their whole index, to find nothing
    for name in (one.name for one in PORTS.columns if not isinstance(one.type, sa.JSON)):
        if name in without_values:
            continue
        for descending in (False, True):
            least(EVERYTHING, (name, descending))
            least(EVERYTHING, (name, descending), marker=marker)


def test_a_user_does_not_read_the_ports_of_others(least: Callable[..., Any]) -> None:
    assert least(seen_by("late"))[0]["device_id"] == f"server-{MANY * 8 // 10 + 1}"
    assert least(seen_by("large"))
    assert not least(seen_by("nobody"))
