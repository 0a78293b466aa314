"""The network service's quota usage counters stay exact on every database backend."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.embedded.network.app import make_app
from kilonova.embedded.network.tables import METADATA, PORTS, USAGE
from kilonova.sql.engine import Database
from tests.databases import KINDS, DatabasePool
from tests.sql_statements import recorded


@pytest.fixture(params=KINDS)
def database(shared: DatabasePool, request: pytest.FixtureRequest) -> Database:
    return shared.empty(request.param, "network", METADATA)


def used(client: Any, name: str) -> int:
    """The usage that the API shows."""
    return client.get(f"/quotas/{client.project}/details")["quota"][name]["used"]


@pytest.mark.integration
def test_requests_at_once_neither_exceed_a_quota_nor_miscount(demo: Any, admin: Any) -> None:
    network = demo.make("network")["id"]
    before = used(demo, "port")
    admin.call("PUT", "/quotas/pdemo", {"quota": {"port": before + 6}})

    def create_and_delete(number: int) -> int:
        status, document = demo.call("POST", "/ports", {"port": {"network_id": network}})
        if status == 201 and number % 2:
            assert demo.call("DELETE", f"/ports/{document['port']['id']}")[0] == 204
        assert used(demo, "port") <= before + 6
        return int(status)

    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(create_and_delete, range(24)))
    assert set(answers) == {201, 409}
    assert used(demo, "port") == len(demo.get("/ports?project_id=pdemo")["ports"])
    while demo.call("POST", "/ports", {"port": {"network_id": network}})[0] == 201:
        assert used(demo, "port") <= before + 6
    assert used(demo, "port") == before + 6


def test_a_group_takes_its_rules_and_those_of_others_that_name_it_out_of_the_quota(demo: Any, admin: Any) -> None:
    own, others = used(demo, "security_group_rule"), used(admin, "security_group_rule")
    group, kept = demo.make("security_group", name="a"), admin.make("security_group", name="b")
    names = {"direction": "ingress", "security_group_id": kept["id"], "remote_group_id": group["id"]}
    admin.make("security_group_rule", **names)
    assert (used(demo, "security_group_rule"), used(admin, "security_group_rule")) == (own + 2, others + 3)
    assert demo.call("DELETE", f"/security-groups/{group['id']}")[0] == 204
    assert (used(demo, "security_group_rule"), used(admin, "security_group_rule")) == (own, others + 2)


def test_a_wrong_usage_is_corrected_when_the_service_starts(
    app: Any, database: Database, notifier: Any, demo: Any
) -> None:
    right = demo.get("/quotas/pdemo/details")
    with database.write() as c:
        c.execute(sa.update(USAGE.table).values(used=0))
        c.execute(sa.delete(USAGE.table).where(USAGE.table.c.resource == "subnet"))
        c.add(USAGE.table, ("gone", "port"), 9)
    assert demo.get("/quotas/pdemo/details") != right
    make_app(database, notifier=notifier)
    assert demo.get("/quotas/pdemo/details") == right
    with database.read() as c:
        assert USAGE.get_usage(c, "gone")["port"] == 0


def test_a_new_port_reads_none_of_the_others_of_its_project(database: Database, demo: Any) -> None:
    network = demo.make("network")["id"]
    with recorded(database) as made:
        demo.make("port", network_id=network)
    assert [text for text in made.texts if text.startswith("SELECT") and PORTS.name in text] == []


def test_the_limits_that_terraform_always_sends_are_stored(admin: Any) -> None:
    limits = {"network": 5, "rbac_policy": 0, "subnetpool": 0}
    assert admin.put("quota", "pnew", **limits)[1]["quota"].items() >= limits.items()
