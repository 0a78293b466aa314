"""After an import from OpenStack's Placement both services respond alike, also after a repeated import."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd.main import main
from kilonova.core import ids, json
from kilonova.core.context import Context
from kilonova.http.transport import WsgiTransport
from kilonova.placement.app import make_app
from kilonova.sql.engine import Database
from tests.databases import KINDS
from tests.deploy import peers
from tests.deploy.placement_client import PlacementClient
from tests.deploy.temporary_databases import databases
from tests.support.processes import end

pytestmark = pytest.mark.full

AGGREGATE = "aaaaaaaa-0000-4000-8000-000000000000"
PARTS = ("inventories", "usages", "aggregates", "traits", "allocations")
TIMELESS = re.compile(r"/usages|/allocation_candidates|/aggregates|^/resource_providers/.*/(allocations|traits)")
"""Answers that say the time of the request, or of another thing than theirs."""


def old_claim(client: PlacementClient, provider: str, version: str, **more: str) -> str:
    """Allocations as old clients write them."""
    consumer = ids.new_uuid()
    rows = [{"resource_provider": {"uuid": provider}, "resources": {"VCPU": 1}}]
    client.ok("PUT", f"/allocations/{consumer}", {"allocations": rows, **more}, version=version)
    return consumer


@dataclass
class PlacementImport:
    """OpenStack's Placement, Kilonova's Placement, and the configuration for the import."""

    theirs: PlacementClient
    ours: PlacementClient
    source: str
    config: Path

    def bring(self) -> None:
        """Run the command."""
        assert main(["placement", "import", "--config-file", str(self.config), "--from", self.source]) == 0

    def same(self, consumers: list[str]) -> int:
        """Assert that both services respond alike to all queries, and return the number of queries."""
        rows = self.theirs.get("/resource_providers")["resource_providers"]
        paths = ["/resource_providers", "/traits?associated=true", "/resource_classes"]
        paths.append("/usages?project_id=p1&consumer_type=all")  # without a type theirs breaks on PostgreSQL
        paths += [f"/allocations/{consumer}" for consumer in consumers]
        for row in rows:
            own = f"/resource_providers/{row['uuid']}"
            paths += [own, *(f"{own}/{part}" for part in PARTS)]
        paths += ["/allocation_candidates?resources=VCPU:1,CUSTOM_SLOT:1", "/allocation_candidates?resources=VCPU:5"]
        for path in paths:
            left, right = self.theirs.request("GET", path), self.ours.request("GET", path)
            assert (left.status, right.status) == (200, 200), path
            assert _sorted(left.body) == _sorted(right.body), path
            if not TIMELESS.search(path) and not _bare(left.body):
                assert left.headers.get("last-modified") == right.headers.get("last-modified"), path
        return len(paths)


def _bare(document: dict[str, Any]) -> bool:
    """Whether it is an empty list, which was never changed: its time is that of the request."""
    (first, *_) = sorted(document.values(), key=lambda value: not isinstance(value, list | dict))
    return first in ([], {})


def _sorted(document: Any) -> Any:
    """Lists in an order of their own: neither service promises one."""
    if isinstance(document, dict):
        return {key: _sorted(value) for key, value in document.items()}
    if isinstance(document, list):
        return sorted((_sorted(one) for one in document), key=json.dumps)
    return document


@pytest.fixture(params=KINDS)
def move(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[PlacementImport]:
    kind = str(request.param)
    with ExitStack() as stack, socket.create_server(("127.0.0.1", 0)) as free:
        url: Callable[[str], str] = lambda name: f"sqlite:///{tmp_path}/{name}.db"  # noqa: E731
        if kind != "sqlite":
            peers.program("placement-manage")
            url = stack.enter_context(databases(kind, ("theirs", "ours")))
        port = free.getsockname()[1]
        free.close()
        process = peers.standalone_placement(tmp_path / "theirs", url("theirs"), port)
        stack.callback(lambda: end([process]))
        config = tmp_path / "placement.conf"
        config.write_text(f"[placement_database]\nconnection = {url('ours')}\n")
        assert main(["placement", "db", "sync", "--config-file", str(config)]) == 0
        database = Database(url("ours"), pool_size=1)
        stack.callback(database.dispose)
        app = make_app(database)

        def as_admin(environ: dict[str, Any], start_response: Any) -> Any:
            who = Context(
                request_id=ids.new_request_id(), overwrite=False, roles=["admin"], project_id="a", user_id="a"
            )
            prefix = {"SCRIPT_NAME": "/placement", "PATH_INFO": environ["PATH_INFO"].removeprefix("/placement")}
            return app(environ | prefix | {"kilonova.context": who}, start_response)

        at = f"http://127.0.0.1:{port}/placement"
        inventory = {"allocation_ratio": 1.15, "reserved": 1}  # a ratio that single precision cannot hold
        theirs, ours = PlacementClient(at, inventory=inventory), PlacementClient(at, WsgiTransport(as_admin))
        yield PlacementImport(theirs, ours, url("theirs"), config)


def test_responses_match_the_source_after_each_import(move: PlacementImport) -> None:
    there = move.theirs
    there.ok("PUT", "/resource_classes/CUSTOM_SLOT")
    there.ok("PUT", "/traits/CUSTOM_RED")
    host, other = there.provider("host", VCPU=101, MEMORY_MB=2048), there.provider("other", VCPU=20)
    numa = there.provider("numa", host, CUSTOM_SLOT=4)
    pool = there.provider("pool", DISK_GB=1000)
    for uuid, traits in ((host, ["CUSTOM_RED", "HW_CPU_X86_AVX2"]), (pool, ["MISC_SHARES_VIA_AGGREGATE"])):
        body: dict[str, Any] = {"traits": traits, "resource_provider_generation": there.generation(uuid)}
        there.ok("PUT", f"/resource_providers/{uuid}/traits", body)
        body = {"aggregates": [AGGREGATE], "resource_provider_generation": there.generation(uuid)}
        there.ok("PUT", f"/resource_providers/{uuid}/aggregates", body)
    consumers = [
        there.claim({host: {"VCPU": 4, "MEMORY_MB": 512}, numa: {"CUSTOM_SLOT": 1}, pool: {"DISK_GB": 10}}),
        there.claim({host: {"VCPU": 2}}, consumer_type="MIGRATION"),
        there.claim({other: {"VCPU": 3}}, project_id="p2"),
        old_claim(there, other, "1.8", project_id="p1", user_id="u2"),
        old_claim(there, other, "1.7"),
    ]
    move.bring()
    assert move.same(consumers) > 20
    first, second, third, *_ = consumers
    there.claim({other: {"VCPU": 5}}, consumer=first, consumer_generation=1)
    there.ok("DELETE", f"/allocations/{second}")
    there.ok("PUT", f"/resource_providers/{numa}", {"name": "renamed", "parent_provider_uuid": other})
    there.ok("DELETE", f"/resource_providers/{pool}")
    there.stock(host, VCPU=50)
    consumers.append(there.claim({there.provider("new", host, VCPU=8): {"VCPU": 1}, host: {"VCPU": 1}}))
    move.bring()
    move.same(consumers)
    move.ours.claim({other: {"VCPU": 4}}, consumer=third, consumer_generation=1, project_id="p2")
    assert main(["placement", "audit", "--only-database", "--config-file", str(move.config)]) == 0
    assert main(["placement", "import", "--config-file", str(move.config), "--from", move.source]) == 2
