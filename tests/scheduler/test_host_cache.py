"""The scheduler's host cache: when it reads rows, which changes it detects, and what it evicts."""

from __future__ import annotations

from datetime import datetime
from unittest.mock import Mock

import pytest
import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries import host_states as queries
from kilonova.scheduler.host_cache import CHECK_EVERY, RELOAD_EVERY, UNREPORTED_CLAIM_TTL, HostCache
from tests.scheduler.fake_cloud import CELL, SMALL, Cloud

pytestmark = pytest.mark.slow(sample=2)


def load_cache(cloud: Cloud) -> HostCache:
    store = HostCache(cloud)
    store.get_snapshot()
    return store


def reads(monkeypatch: pytest.MonkeyPatch, *names: str) -> list[str]:
    """The names of these query functions, each time one is called."""
    called: list[str] = []

    def watch(name: str) -> None:
        real = getattr(queries, name)

        def watched(*arguments: object) -> object:
            called.append(name)
            return real(*arguments)

        monkeypatch.setattr(queries, name, watched)

    for name in names:
        watch(name)
    return called


LOADS = ("list_hosts", "list_hosts_changed_since", "list_hosts_by_name", "load_aggregates")


def test_the_same_snapshot_is_handed_out_while_nothing_changes(
    cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.add_hosts("a", "b")
    store = HostCache(cloud)
    first = store.get_snapshot()
    called = reads(monkeypatch, *LOADS, "get_host_marker")
    assert store.get_snapshot() is first
    fake_clock.sleep(CHECK_EVERY)
    assert store.get_snapshot() is first
    assert called == ["get_host_marker"]


def test_a_snapshot_is_never_changed_after_it_was_handed_out(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a")
    store = HostCache(cloud)
    first = store.get_snapshot()
    fake_clock.sleep(CHECK_EVERY)
    cloud.add_hosts("b")
    store.get_snapshot()
    store.invalidate(("a",))
    store.get_snapshot()
    assert [row.host for row in first.hosts.values()] == ["a"]


def test_a_changed_row_is_read_alone_at_the_next_check(
    cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.add_hosts("a", "b")
    store = load_cache(cloud)
    fake_clock.sleep(30)
    called = reads(monkeypatch, *LOADS)
    table = cell_schema.compute_nodes
    with cloud.cell.write() as connection:
        connection.execute(sa.update(table).where(table.c.host == "b").values(running_vms=7))
    rows = store.get_snapshot().hosts
    assert rows[cloud.uuid_of("b")].running_vms == 7
    assert called == ["list_hosts_changed_since"]
    assert [row.host for row in queries.list_hosts_changed_since(cloud.cell, CELL, fake_clock.utcnow())] == ["b"]


def test_a_row_stamped_in_the_future_does_not_hide_the_changes_of_others(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a", "b")
    table = cell_schema.compute_nodes
    with cloud.cell.write() as connection:
        connection.execute(sa.update(table).where(table.c.host == "a").values(updated_at=datetime(2026, 6, 1)))
    store = load_cache(cloud)
    fake_clock.sleep(30)
    with cloud.cell.write() as connection:
        connection.execute(sa.update(table).where(table.c.host == "b").values(running_vms=7))
        connection.execute(sa.update(table).where(table.c.host == "a").values(updated_at=datetime(2026, 6, 2)))
    assert store.get_snapshot().hosts[cloud.uuid_of("b")].running_vms == 7


def test_a_changed_service_is_noticed_as_well(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a")
    store = load_cache(cloud)
    fake_clock.sleep(30)
    cloud.change_service("a", disabled=True, disabled_reason="why")
    row = store.get_snapshot().hosts[cloud.uuid_of("a")]
    assert (row.service_disabled, row.service_disabled_reason) == (True, "why")


def test_a_removed_hypervisor_is_gone_at_the_next_check(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a", "b")
    store = load_cache(cloud)
    with cloud.cell.write() as connection:
        connection.execute(sa.delete(cell_schema.compute_nodes).where(cell_schema.compute_nodes.c.host == "a"))
    fake_clock.sleep(CHECK_EVERY)
    assert [row.host for row in store.get_snapshot().hosts.values()] == ["b"]


def test_a_hypervisor_without_a_compute_service_is_left_out(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a", "b")
    with cloud.cell.write() as connection:
        connection.execute(sa.delete(cell_schema.services).where(cell_schema.services.c.host == "a"))
    assert [row.host for row in HostCache(cloud).get_snapshot().hosts.values()] == ["b"]


def test_of_a_node_without_a_compute_service_is_warned_once(
    cloud: Cloud, fake_clock, caplog: pytest.LogCaptureFixture
) -> None:
    cloud.add_hosts("a", "b")
    with cloud.cell.write() as connection:
        connection.execute(sa.delete(cell_schema.services).where(cell_schema.services.c.host == "a"))
    store = HostCache(cloud)
    for _ in range(3):
        store.get_snapshot()
        fake_clock.sleep(RELOAD_EVERY)
    said = [record.getMessage() for record in caplog.records if "No compute service" in record.getMessage()]
    assert said == ["No compute service record found for host a: its node a.example gets no servers"]


def test_more_disk_space_than_the_rows_expect_is_warned_of(
    cloud: Cloud, fake_clock, caplog: pytest.LogCaptureFixture
) -> None:
    cloud.add_hosts("a", local_gb=100, disk_available_least=120)
    cloud.add_hosts("b", local_gb=100, disk_available_least=100)
    HostCache(cloud).get_snapshot()
    said = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert said == ["Host a has more disk space than its database expected (120 GB > 100 GB)"]


def test_named_hosts_are_read_before_the_next_request_and_a_missing_one_is_gone(
    cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.add_hosts("a", "b", "c")
    store = load_cache(cloud)
    cloud.change_service("a", disabled=True)
    with cloud.cell.write() as connection:
        connection.execute(sa.delete(cell_schema.compute_nodes).where(cell_schema.compute_nodes.c.host == "b"))
    called = reads(monkeypatch, *LOADS)
    store.invalidate(("a", "b"))
    rows = store.get_snapshot().hosts.values()
    assert {row.host: row.service_disabled for row in rows} == {"a": True, "c": False}
    assert called == ["list_hosts_by_name"]


def test_all_hosts_are_read_again_when_none_is_named(cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch) -> None:
    cloud.add_hosts("a")
    store = load_cache(cloud)
    called = reads(monkeypatch, *LOADS)
    store.invalidate(())
    store.get_snapshot()
    assert called == ["list_hosts"]


def test_everything_is_read_again_now_and_then_whatever_the_marks_say(
    cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud.add_hosts("a")
    store = load_cache(cloud)
    table = cell_schema.compute_nodes
    with cloud.cell.write() as connection:  # a writer whose clock is wrong
        connection.execute(sa.update(table).values(running_vms=7, updated_at=datetime(2020, 1, 1)))
    fake_clock.sleep(CHECK_EVERY)
    store.get_snapshot()
    called = reads(monkeypatch, *LOADS)
    fake_clock.sleep(RELOAD_EVERY)
    assert store.get_snapshot().hosts[cloud.uuid_of("a")].running_vms == 7
    assert called == ["list_hosts"]


def test_a_host_with_a_new_node_has_only_that(cloud: Cloud, fake_clock) -> None:
    """The old and the new row are deleted and added between two checks, so that their number stays the same."""
    cloud.add_hosts("a", "b")
    store, new = HostCache(cloud), ids.new_uuid()
    assert len(store.get_snapshot().hosts) == 2
    fake_clock.sleep(CHECK_EVERY)
    with cloud.cell.write() as connection:
        table = cell_schema.compute_nodes
        connection.execute(sa.update(table).where(table.c.host == "a").values(uuid=new, updated_at=fake_clock.utcnow()))
    assert {row.host: uuid for uuid, row in store.get_snapshot().hosts.items()} == {"a": new, "b": cloud.uuid_of("b")}
    fake_clock.sleep(RELOAD_EVERY)
    assert len(store.get_snapshot().hosts) == 2


def test_heartbeats_are_read_with_the_check(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a")
    store = HostCache(cloud)
    assert store.get_snapshot().seen == {"agent": fake_clock.utcnow()}
    fake_clock.sleep(20)
    with cloud.cell.write() as connection:
        connection.execute(sa.update(cell_schema.agents).values(last_seen_up=fake_clock.utcnow()))
    assert store.get_snapshot().seen == {"agent": fake_clock.utcnow()}


def test_hosts_without_a_broker_are_presumed_up_only_if_no_other_cell_has_a_broker(cloud, fake_clock, tmp_path):
    (tmp_path / "other").mkdir()
    other, uuid, before = Cloud(tmp_path / "other"), ids.new_uuid(), fake_clock.utcnow()
    cloud._cells[uuid] = other.cell
    cloud.add_hosts("a")
    store = HostCache(cloud)

    def check_after(database, statement):
        with database.write() as connection:
            connection.execute(statement)
        fake_clock.sleep(CHECK_EVERY)
        return store.get_snapshot().seen["agent"]

    agents, during = cell_schema.agents, clock.after(0.5)
    row = {"uuid": uuid, "name": "cell2", "transport_url": "none:", "database_connection": "none:"}
    assert check_after(cloud.cell, agents.update().values(presumed_up_at=during)) == during
    assert check_after(cloud.api, api_schema.cell_mappings.insert().values(row)) == during
    second = agents.insert().values(id="second", epoch=1, version=1, last_seen_up=before)
    assert check_after(other.cell, second) == before
    assert check_after(other.cell, agents.update().values(presumed_up_at=during)) == during
    assert check_after(other.cell, agents.update().values(last_seen_up=fake_clock.utcnow())) == before
    assert check_after(cloud.cell, second.values(last_seen_up=fake_clock.utcnow())) == during  # the cell recovers
    other.close()


@pytest.mark.parametrize("change", ["add", "metadata", "host", "remove"])
def test_a_change_of_aggregates_is_seen_by_the_very_next_request(cloud: Cloud, fake_clock, change: str) -> None:
    cloud.add_hosts("a", "b")
    cloud.add_aggregate("one", ("a",), availability_zone="x")
    store = HostCache(cloud)
    before = [(row.name, row.hosts, row.metadata) for row in store.get_snapshot().aggregates.rows]
    assert before == [("one", frozenset({"a"}), {"availability_zone": "x"})]
    fake_clock.sleep(0.1)
    tables = api_schema
    if change == "add":
        cloud.add_aggregate("two", ("b",))
    else:
        statement = {
            "metadata": sa.update(tables.aggregate_metadata).values(value="y"),
            "host": sa.insert(tables.aggregate_hosts).values(aggregate_id=1, host="b"),
            "remove": sa.delete(tables.aggregate_hosts),
        }[change]
        with cloud.api.write() as connection:
            connection.execute(statement)
    after = [(row.name, row.hosts, row.metadata) for row in store.get_snapshot().aggregates.rows]
    assert after != before


def test_disabled_cells_and_cell0_have_no_hosts(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a")
    store = HostCache(cloud)
    with cloud.api.write() as connection:
        connection.execute(
            sa.insert(api_schema.cell_mappings).values(
                uuid=queries.CELL0, name="cell0", transport_url="none:", database_connection="none:", disabled=False
            )
        )
    assert queries.list_enabled_cells(cloud.api) == (CELL,)
    assert len(store.get_snapshot().hosts) == 1
    with cloud.api.write() as connection:
        connection.execute(sa.update(api_schema.cell_mappings).values(disabled=True))
    fake_clock.sleep(CHECK_EVERY)
    assert store.get_snapshot().hosts == {}


def test_claims_are_remembered_until_the_row_is_newer_or_they_are_old(cloud: Cloud, fake_clock) -> None:
    cloud.add_hosts("a")
    uuid = cloud.uuid_of("a")
    store = load_cache(cloud)
    store.add_claims([uuid, uuid], SMALL)
    assert store.get_unreported_claims()[uuid].servers == 2
    fake_clock.sleep(5)
    with cloud.cell.write() as connection:
        connection.execute(sa.update(cell_schema.compute_nodes).values(running_vms=2))
    store.get_snapshot()
    fake_clock.sleep(5)
    store.add_claims([uuid], SMALL)
    assert store.get_unreported_claims()[uuid].servers == 1
    fake_clock.sleep(UNREPORTED_CLAIM_TTL.total_seconds() + 1)
    store.get_snapshot()
    assert store.get_unreported_claims() == {}


@pytest.mark.parametrize("on_demand", [False, True])
def test_a_host_that_was_read_before_a_refresh_failed_is_in_the_next_snapshot(
    cloud: Cloud, fake_clock, monkeypatch: pytest.MonkeyPatch, on_demand: bool
) -> None:
    store = HostCache(cloud)
    first = store.get_snapshot()
    cloud.add_hosts("a")
    fake_clock.sleep(CHECK_EVERY)
    with monkeypatch.context() as patch:
        patch.setattr(store, "_build_snapshot", Mock(side_effect=MemoryError))
        with pytest.raises(MemoryError):
            store.find_hosts(first, ()) if on_demand else store.get_snapshot()
    assert [row.host for row in store.get_snapshot().hosts.values()] == ["a"]
