"""The audit of allocations against servers: mismatches, operations in progress, and safe repairs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.clients.servers import EmbeddedFlavor, Migration, Server
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.http.transport import WsgiTransport
from kilonova.operate.allocation_audit import AllocationAuditor, Mismatch
from kilonova.operate.placement import allocations_by_host
from kilonova.operate.placement.database_in_use import is_served_by
from kilonova.placement.app import make_app
from kilonova.sql.engine import Database
from tests.databases import create_sqlite

pytestmark = pytest.mark.slow(sample=4)
SMALL = EmbeddedFlavor("small", 2, 512, 10, 0, 0, ())
FITS = {"VCPU": 2, "MEMORY_MB": 512, "DISK_GB": 10}
LONG_AGO = clock.utcnow() - timedelta(days=1)


@dataclass
class FakeCompute:
    """A compute service with servers and migrations. unlisted: ids that it shows and does not list."""

    servers: dict[str, Server] = field(default_factory=dict)
    moves: list[Migration] = field(default_factory=list)
    unlisted: set[str] = field(default_factory=set)

    def list_all(self) -> dict[str, Server]:
        return {id_: server for id_, server in self.servers.items() if id_ not in self.unlisted}

    def show(self, server: str) -> Server | None:
        return self.servers.get(server)

    def list_migrations(self, server: str | None = None) -> Iterator[Migration]:
        return iter([move for move in self.moves if server in (None, move.server)])


@dataclass
class AuditHarness:
    """A compute service, and a Placement with two hosts."""

    nova: FakeCompute
    placement: HttpPlacement
    database: Database
    hosts: dict[str, str]

    def cloud(self, age: float = 0.0) -> AllocationAuditor:
        return AllocationAuditor(self.nova, self.placement, timedelta(seconds=age))

    def server(self, **values: Any) -> str:
        made = Server(ids.new_uuid(), "p", "u", "one", "active", False, False, LONG_AGO, SMALL)
        made = replace(made, **values)
        self.nova.servers[made.id] = made
        return made.id

    def holds(
        self,
        consumer: str,
        amounts: dict[str, int],
        *,
        host: str = "one",
        kind: str | None = "INSTANCE",
        generation: int | None = None,
    ) -> str:
        allocations = {self.hosts[host]: {"resources": amounts}}
        body: dict[str, Any] = {
            "allocations": allocations,
            "project_id": "p",
            "user_id": "u",
            "consumer_generation": generation,
        }
        if kind is None:
            self.placement.post_allocations({consumer: body})
        else:
            self.placement.post_allocations({consumer: body | {"consumer_type": kind}}, version="1.38")
        return consumer

    def suspects(self, age: float = 0.0) -> list[Mismatch]:
        """Return the mismatches that remain after two audit passes."""
        cloud = self.cloud(age)
        return list(cloud.confirm(cloud.find_mismatches(allocations_by_host.iter_pages(self.database)).suspects))

    def found(self, age: float = 0.0) -> list[tuple[str, str]]:
        return [(one.check, one.consumer) for one in self.suspects(age)]

    def mend(self) -> list[str]:
        cloud = self.cloud()
        return [cloud.repair(one) for one in self.suspects()]

    def held(self, consumer: str) -> dict[str, Any]:
        found = self.placement.get_allocations(consumer)["allocations"]
        return {uuid: row["resources"] for uuid, row in found.items()}


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[AuditHarness]:
    database = create_sqlite(tmp_path / "placement.db", "placement")
    app = make_app(database)

    def as_admin(environ: dict[str, Any], start_response: Any) -> Any:
        who = Context(request_id=ids.new_request_id(), overwrite=False, roles=["admin"], project_id="a", user_id="a")
        return app(environ | {"kilonova.context": who}, start_response)

    placement = HttpPlacement(RestClient("placement", "http://p", WsgiTransport(as_admin), FixedToken("t")))
    hosts = {}
    for name in ("one", "two"):
        hosts[name] = ids.new_uuid()
        generation = placement.ensure_provider(hosts[name], name)
        stock = {"VCPU": {"total": 8}, "MEMORY_MB": {"total": 2048}, "DISK_GB": {"total": 100}}
        placement.set_inventory(hosts[name], stock, generation)
    yield AuditHarness(FakeCompute(), placement, database, hosts)
    database.dispose()


def test_servers_that_hold_what_their_flavor_says_are_well(scene: AuditHarness) -> None:
    scene.holds(scene.server(), FITS)
    assert scene.found() == []


@pytest.mark.parametrize("kind", ["INSTANCE", "MIGRATION", None])
def test_a_consumer_that_is_no_server_is_an_orphan_and_is_released(scene: AuditHarness, kind: str | None) -> None:
    orphan = scene.holds(ids.new_uuid(), {"VCPU": 1}, kind=kind)
    (suspect,) = scene.suspects()
    assert suspect.finding.subject == f"consumer {orphan}"
    assert suspect.text == "no server has this id, and it holds 1 VCPU of one"
    assert scene.mend() == [""]
    assert scene.held(orphan) == {}
    assert scene.found() == []


def test_consumers_of_other_types_are_counted_and_left(scene: AuditHarness) -> None:
    scene.holds(ids.new_uuid(), {"VCPU": 1}, kind="CUSTOM_RESERVATION")
    looked = scene.cloud().find_mismatches(allocations_by_host.iter_pages(scene.database))
    assert (looked.suspects, looked.others) == ([], 1)


def test_what_is_young_is_left_on_both_sides(scene: AuditHarness) -> None:
    scene.holds(ids.new_uuid(), {"VCPU": 1})
    scene.server(created_at=clock.utcnow() - timedelta(seconds=1))
    looked = scene.cloud(age=60).find_mismatches(allocations_by_host.iter_pages(scene.database))
    assert (looked.suspects, looked.too_new) == ([], 2)
    assert len(scene.cloud(age=0).find_mismatches(allocations_by_host.iter_pages(scene.database)).suspects) == 2


def test_a_server_that_the_list_leaves_out_is_no_orphan(scene: AuditHarness) -> None:
    made = scene.holds(scene.server(vm_state="soft-delete"), FITS)
    scene.nova.unlisted.add(made)
    cloud = scene.cloud()
    looked = cloud.find_mismatches(allocations_by_host.iter_pages(scene.database))
    assert [one.consumer for one in looked.suspects] == [made]
    assert list(cloud.confirm(looked.suspects)) == []


def test_a_consumer_that_was_written_between_the_looks_is_left(scene: AuditHarness) -> None:
    orphan = scene.holds(ids.new_uuid(), {"VCPU": 1})
    cloud = scene.cloud()
    looked = cloud.find_mismatches(allocations_by_host.iter_pages(scene.database))
    scene.holds(orphan, {"VCPU": 2}, generation=1)
    assert list(cloud.confirm(looked.suspects)) == []


def test_a_consumer_that_is_written_after_the_looks_is_not_released(scene: AuditHarness) -> None:
    orphan = scene.holds(ids.new_uuid(), {"VCPU": 1})
    (suspect,) = scene.suspects()
    scene.holds(orphan, {"VCPU": 2}, generation=1)
    assert scene.cloud().repair(suspect) == "it was changed meanwhile"
    assert scene.held(orphan) == {scene.hosts["one"]: {"VCPU": 2}}


@pytest.mark.parametrize(
    ("status", "amiss", "reason"),
    [
        ("running", False, None),
        ("finished", False, None),
        ("done", False, None),
        ("confirmed", True, ""),
        ("error", True, "its migration failed"),
    ],
)
def test_a_migration_holds_for_as_long_as_it_is_under_way(
    scene: AuditHarness, status: str, amiss: bool, reason: str | None
) -> None:
    server = scene.holds(scene.server(node="two"), FITS, host="two")
    move = scene.holds(ids.new_uuid(), FITS, kind="MIGRATION")
    scene.nova.moves.append(Migration(move, server, status))
    assert scene.found() == ([("orphan", move)] if amiss else [])
    if reason is not None:
        (said,) = scene.mend()
        assert said.startswith(reason) if reason else said == ""
        assert bool(scene.held(move)) == bool(reason)


def test_a_server_that_holds_nothing_gets_what_its_flavor_says(scene: AuditHarness) -> None:
    flavor = replace(SMALL, swap=1025, ephemeral=3, extra_specs=(("resources:VCPU", "1"), ("hw:mem_page_size", "any")))
    server = scene.server(size=flavor, from_volume=True)
    assert scene.found() == [("missing", server)]
    assert scene.mend() == [""]
    assert scene.held(server) == {scene.hosts["one"]: {"VCPU": 1, "MEMORY_MB": 512, "DISK_GB": 5}}
    assert scene.found() == []


@pytest.mark.parametrize(
    "values",
    [
        {"node": ""},
        {"vm_state": "building"},
        {"vm_state": "shelved_offloaded"},
        {"vm_state": "soft-delete"},
        {"busy": True},
        {"size": None},
    ],
)
def test_a_server_that_need_not_hold_anything_may_hold_nothing(scene: AuditHarness, values: dict[str, Any]) -> None:
    scene.server(**values)
    assert scene.found() == []


def test_a_claim_for_a_server_that_holds_something_by_now_is_not_made(scene: AuditHarness) -> None:
    server = scene.server()
    (suspect,) = scene.suspects()
    scene.holds(server, {"VCPU": 1})
    assert scene.cloud().repair(suspect) == "it was changed meanwhile"
    assert scene.held(server) == {scene.hosts["one"]: {"VCPU": 1}}


def test_a_claim_that_does_not_fit_is_left_with_the_words_of_placement(scene: AuditHarness) -> None:
    scene.server(size=replace(SMALL, vcpus=9))
    (said,) = scene.mend()
    assert "exceed the capacity" in said


@pytest.mark.parametrize(
    "extra",
    [(("resources1:VGPU", "1"),), (("pci_passthrough:alias", "nic:1"),), (("accel:device_profile", "x"),), None],
)
def test_a_flavor_that_asks_for_more_than_a_host_is_left(scene: AuditHarness, extra: Any) -> None:
    scene.server(size=replace(SMALL, extra_specs=extra))
    (said,) = scene.mend()
    assert "more than a host's plain resources" in said


def test_a_host_without_a_provider_is_said(scene: AuditHarness) -> None:
    scene.server(node="three")
    assert scene.mend() == ["there is no resource provider named three"]


def test_a_server_that_holds_something_of_another_host_is_said_and_left(scene: AuditHarness) -> None:
    server = scene.holds(scene.server(node="two"), FITS, host="one")
    (suspect,) = scene.suspects()
    assert (suspect.check, suspect.text) == ("host", "on two but has allocations on one")
    assert scene.mend() == ["an administrator must decide which is right"]
    assert scene.held(server) == {scene.hosts["one"]: FITS}


@pytest.mark.parametrize("status", ["running", "done", "pre-migrating"])
def test_a_server_on_its_way_is_not_judged(scene: AuditHarness, status: str) -> None:
    server = scene.holds(scene.server(node="two"), FITS, host="one")
    scene.nova.moves.append(Migration(ids.new_uuid(), server, status))
    assert scene.found() == []


def test_a_provider_that_is_shared_may_be_of_another_tree(scene: AuditHarness) -> None:
    pool = ids.new_uuid()
    generation = scene.placement.ensure_provider(pool, "pool")
    scene.placement.set_inventory(pool, {"DISK_GB": {"total": 500}}, generation)
    server = scene.server()
    body = {
        scene.hosts["one"]: {"resources": {"VCPU": 2, "MEMORY_MB": 512}},
        pool: {"resources": {"DISK_GB": 10}},
    }
    scene.placement.put_allocations(server, body, "p", "u", generation=None)
    assert scene.found() == [("host", server)]
    scene.placement.set_traits(pool, ["MISC_SHARES_VIA_AGGREGATE"], scene.placement.get_traits(pool)[1])
    assert scene.found() == []


def test_amounts_that_are_not_the_flavors_are_said_and_left(scene: AuditHarness) -> None:
    server = scene.holds(scene.server(from_volume=True), {"VCPU": 1, "MEMORY_MB": 512, "DISK_GB": 10})
    (suspect,) = scene.suspects()
    assert (suspect.check, suspect.consumer) == ("amount", server)
    assert suspect.text == "holds 10 DISK_GB but its flavor requires 0, 1 VCPU but its flavor requires 2"
    assert scene.mend() == ["an administrator must decide which is right"]


def test_dedicated_processors_count_as_processors(scene: AuditHarness) -> None:
    stock = {"PCPU": {"total": 8}, "MEMORY_MB": {"total": 2048}, "DISK_GB": {"total": 100}}
    scene.placement.set_inventory(scene.hosts["one"], stock, scene.placement.get_inventory(scene.hosts["one"])[1])
    scene.holds(scene.server(), {"PCPU": 2, "MEMORY_MB": 512, "DISK_GB": 10})
    assert scene.found() == []


def test_a_server_that_is_gone_by_the_second_look_is_not_said(scene: AuditHarness) -> None:
    server = scene.server()
    cloud = scene.cloud()
    looked = cloud.find_mismatches(allocations_by_host.iter_pages(scene.database))
    del scene.nova.servers[server]
    assert len(looked.suspects) == 1
    assert list(cloud.confirm(looked.suspects)) == []


def test_a_forced_repair_keeps_dedicated_cpus_and_what_is_held_on_child_providers(scene: AuditHarness) -> None:
    root, card, server = scene.hosts["one"], ids.new_uuid(), scene.server()
    stock, generation = scene.placement.get_inventory(root)
    scene.placement.set_inventory(root, stock | {"PCPU": {"total": 8}}, generation)
    scene.placement.set_inventory(card, {"FPGA": {"total": 1}}, scene.placement.ensure_provider(card, "card", root))
    wrong = {root: {"resources": {"PCPU": 1, "MEMORY_MB": 1}}, card: {"resources": {"FPGA": 1}}}
    scene.placement.put_allocations(server, wrong, "p", "u", generation=None)
    assert [replace(scene.cloud(), force=True).repair(suspect) for suspect in scene.suspects()] == [""]
    assert scene.held(server) == {root: {"PCPU": 2, "MEMORY_MB": 512, "DISK_GB": 10}, card: {"FPGA": 1}}


@pytest.mark.parametrize(
    ("change", "served"),
    [
        (lambda rows: rows, True),
        (lambda rows: rows[1:], False),
        (lambda rows: [*rows, {"uuid": "new", "generation": 0}], False),
        (lambda rows: [row | {"generation": row["generation"] + 1} for row in rows], False),
    ],
)
def test_an_outdated_copy_is_told_from_a_database_that_changes(scene: AuditHarness, change: Any, served: bool) -> None:
    def list_providers() -> list[Any]:
        rows = scene.placement.list_providers()
        scene.holds(ids.new_uuid(), FITS)
        return list(change(rows))

    assert is_served_by(scene.database, Mock(list_providers=list_providers)) == served
