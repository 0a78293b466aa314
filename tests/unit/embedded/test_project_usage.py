"""An upgrade of an embedded service counts the resources that its projects have."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import pytest
import sqlalchemy as sa

from kilonova.core import ids
from kilonova.embedded.network import tables as network
from kilonova.embedded.project_usage import ProjectUsage
from kilonova.embedded.volumes import tables as volumes
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from tests.databases import KINDS
from tests.deploy.temporary_databases import databases
from tools.migration import DATABASES

VALUES: Final[dict[type, Any]] = {sa.DateTime: datetime(2026, 1, 1), sa.String: "x"}


def row(table: sa.Table, **values: Any) -> dict[str, Any]:
    """Values for all columns that need one and have no default."""
    needed = (one for one in table.columns if not one.nullable and one.default is None)
    found = {
        one.name: next((value for kind, value in VALUES.items() if isinstance(one.type, kind)), 1) for one in needed
    }
    return found | {"id": ids.new_uuid()} | values


def without_later_columns(table: sa.Table) -> sa.Table:
    """The table without the columns that revisions added with a value for existing rows."""
    old = (one for one in table.c if one.server_default is None)
    kept = (sa.Column(one.name, one.type, default=getattr(one.default, "arg", None)) for one in old)
    return sa.Table(table.name, sa.MetaData(), *kept)


@pytest.mark.parametrize(
    ("service", "usage", "expected"),
    [
        ("network", network.USAGE, {"network": 2, "router": 2}),
        ("volumes", volumes.USAGE, {"volumes": 2, "gigabytes": 2}),
    ],
)
def test_an_upgrade_counts_what_is_there(
    service: str, usage: ProjectUsage, expected: dict[str, int], tmp_path: Path
) -> None:
    old = Database(f"sqlite:///{tmp_path}/old.db")
    migrate.upgrade(old, DATABASES[service], "0003")
    with old.write() as c:
        if service == "volumes":
            kind = row(volumes.TYPES)
            c.execute(sa.insert(volumes.TYPES), kind)
            c.execute(
                sa.insert(volumes.VOLUMES),
                [row(volumes.VOLUMES, project_id=of, type_id=kind["id"]) for of in ("p", "p", "q")],
            )
        else:
            for table in (network.NETWORKS, network.ROUTERS):
                c.execute(
                    sa.insert(without_later_columns(table)), [row(table, project_id=of) for of in ("p", "p", "q", "")]
                )
    migrate.upgrade(old, DATABASES[service])
    with old.read() as c:
        assert {name: number for name, number in usage.get_usage(c, "p").items() if number} == expected
        assert usage.find_mismatches(c) == []
    old.dispose()


@pytest.fixture(params=KINDS)
def old(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Database]:
    """An empty database of each kind."""
    with ExitStack() as stack:
        on_server = request.param != "sqlite" and stack.enter_context(databases(request.param, ("one",)))
        database = Database(on_server("one") if on_server else f"sqlite:///{tmp_path}/old.db")
        stack.callback(database.dispose)
        yield database


@pytest.mark.slow
def test_an_upgrade_gives_shared_and_external_networks_their_policies(old: Database) -> None:
    migrate.upgrade(old, DATABASES["network"], "0007")
    rows = [row(network.NETWORKS, project_id="p", shared=n & 1 == 1, external=n & 2 == 2) for n in range(4)]
    with old.write() as c:
        c.execute(sa.insert(without_later_columns(network.NETWORKS)), rows)
    migrate.upgrade(old, DATABASES["network"])
    with old.read() as c:
        policies = [network.rbac_policies.find(c, {"object_id": one["id"], "target_project": "*"}) for one in rows]
    shared, external = "access_as_shared", "access_as_external"
    assert [{one["action"] for one in found} for found in policies] == [set(), {shared}, {external}, {shared, external}]
