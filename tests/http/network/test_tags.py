"""Tags of network resources, which Terraform sets after it has created one."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.embedded.network.tables import NETWORKS
from kilonova.sql.engine import Database
from tests.http.network.conftest import NetworkClient


def test_tags_are_replaced_added_and_removed(demo: NetworkClient) -> None:
    router = demo.make("router")
    path = f"/routers/{router['id']}"
    assert router["tags"] == []
    assert demo.call("PUT", f"{path}/tags", {"tags": ["b", "a"]}) == (200, {"tags": ["a", "b"]})
    methods = ("GET", "PUT", "PUT", "GET", "DELETE", "DELETE")
    assert [demo.call(method, f"{path}/tags/c")[0] for method in methods] == [404, 201, 201, 204, 204, 404]
    assert demo.put("router", router["id"], name="renamed")[1]["router"]["tags"] == ["a", "b"]
    assert demo.call("DELETE", f"{path}/tags") == (204, None)
    assert demo.get(f"{path}/tags") == {"tags": []}


def test_number_and_length_of_tags_are_limited(demo: NetworkClient) -> None:
    path, many = f"/routers/{demo.make('router')['id']}/tags", [str(number) for number in range(51)]
    assert demo.call("PUT", f"{path}/{'x' * 256}")[0] == 400
    assert demo.call("PUT", path, {"tags": ["\0"]})[0] == 400
    assert demo.call("PUT", path, {"tags": many})[0] == 400
    assert demo.call("PUT", path, {"tags": many[:50]})[0] == 200
    assert demo.call("PUT", f"{path}/more")[0] == 400
    assert demo.call("GET", f"/routers?tags={','.join(many)}")[0] == 400


def test_lists_are_filtered_by_tags_also_if_rows_are_older_than_tags(demo: NetworkClient, database: Database) -> None:
    demo.make("network", name="old", description="test")
    with database.write() as c:
        c.execute(sa.update(NETWORKS).values(tags=sa.null()))
    for name in ("a", "ab"):
        network = demo.make("network", name=name, description="test")
        demo.call("PUT", f"/networks/{network['id']}/tags", {"tags": list(name)})

    def listed(query: str) -> dict[str, list[str]]:
        return {one["name"]: one["tags"] for one in demo.get(f"/networks?description=test&{query}")["networks"]}

    assert listed("tags=a,b").keys() == {"ab"}
    assert listed("tags-any=a,b").keys() == {"a", "ab"}
    assert listed("not-tags=a,b").keys() == {"a", "old"}
    assert listed("not-tags-any=a,b") == {"old": []}
    assert listed("tags=a&not-tags=b") == {"a": ["a"]}


def test_the_tags_of_a_qos_policy_are_at_neutrons_path(admin: NetworkClient) -> None:
    policy = admin.ok("POST", "/qos/policies", {"policy": {"name": "p"}})["policy"]["id"]
    assert admin.call("PUT", f"/policies/{policy}/tags", {"tags": ["blue"]}) == (200, {"tags": ["blue"]})
    assert admin.get(f"/qos/policies/{policy}")["policy"]["tags"] == ["blue"]
