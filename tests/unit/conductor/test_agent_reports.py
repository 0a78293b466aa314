from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from unittest import mock

import msgspec
import pytest

from kilonova.bus import calls
from kilonova.bus.calls import HeartbeatReply
from kilonova.bus.notifications import Notifications
from kilonova.bus.resource_reports import HostMetrics, HostReports
from kilonova.conductor.agent_reports import NewHostPolicy
from kilonova.conductor.heartbeat import CONDUCTOR, SCHEDULER, Heartbeat
from kilonova.core import clock, ids, liveness
from kilonova.core.errors import Conflict
from kilonova.db.queries import compute_nodes, hosts, services
from kilonova.sql.engine import Database
from tests.unit.conductor.harness import ConductorHarness
from tests.workflows.harness import jumping_clock


@pytest.fixture
def rig(cell: Database, api: Database) -> Iterator[ConductorHarness]:
    made = ConductorHarness(cell, api)
    yield made
    made.bus.close()


def test_a_new_host_is_a_node_is_mapped_and_the_scheduler_hears_of_it(rig: ConductorHarness) -> None:
    rig.with_scheduler()
    assert rig.report("h1", "h2") == HeartbeatReply(disabled=())
    with rig.cell.read() as connection:
        node = compute_nodes.list_for_hosts(connection, ["h1"])[0]
    assert (node.free_ram_mb, node.free_disk_gb) == (3584, 100)
    assert node.cpu_info == {"arch": "x86_64"}
    assert node.supported_instances == [["x86_64", "fake", "hvm"]]
    assert rig.mapped() == ["h1", "h2"]
    assert rig.changed == ["h1", "h2"]


def test_reports_are_taken_while_no_scheduler_runs(rig: ConductorHarness) -> None:
    assert rig.report("h1") == HeartbeatReply(disabled=())


def test_hosts_wait_for_discovery_when_it_is_not_automatic(cell: Database, api: Database) -> None:
    rig = ConductorHarness(cell, api, new_hosts=NewHostPolicy(discover=False))
    rig.report("h1")
    assert rig.mapped() == []


@pytest.mark.parametrize(
    ("interval", "all_in_one", "automatic"), [(-1, False, False), (5, False, True), (-1, True, True)]
)
def test_discovery_is_automatic_with_an_interval_or_in_one_process(
    interval: int, all_in_one: bool, automatic: bool
) -> None:
    class Conf:
        enable_new_services = False
        report_interval, service_down_time = 10, 45

        class scheduler:
            discover_hosts_in_cells_interval = interval

    assert NewHostPolicy.from_conf(Conf, all_in_one=all_in_one) == NewHostPolicy(automatic, False, 45)


def test_a_new_service_may_start_disabled(cell: Database, api: Database) -> None:
    rig = ConductorHarness(cell, api)
    rig.report("h1")
    rig = ConductorHarness(cell, api, new_hosts=NewHostPolicy(enable=False))
    assert rig.report("h1", "h2").disabled == ("h2",)
    with cell.read() as connection:
        found = services.get_by_host(connection, ["h1", "h2"])
    assert not found["h1"].disabled
    assert found["h2"].disabled
    assert "enable_new_services" in (found["h2"].disabled_reason or "")


def test_a_host_on_record_that_was_never_mapped_is_mapped_with_its_next_report(cell: Database, api: Database) -> None:
    ConductorHarness(cell, api, new_hosts=NewHostPolicy(discover=False)).report(
        "h1"
    )  # as when we died between the two databases
    rig = ConductorHarness(cell, api)
    rig.report("h1")
    assert rig.mapped() == ["h1"]


def test_a_host_removed_and_reporting_again_is_mapped_again(rig: ConductorHarness) -> None:
    rig.report("h1")
    with rig.api.write() as connection:
        hosts.unmap_host(connection, "h1")
    with rig.cell.write() as connection:
        services.delete_service(connection, services.find_service(connection, "h1", "nova-compute"))
        compute_nodes.delete_node(connection, "h1")
    rig.report("h1")
    assert rig.mapped() == ["h1"]


def test_a_node_with_another_uuid_is_refused_and_named(rig: ConductorHarness) -> None:
    rig.with_scheduler()
    rig.report("h1")
    answer = rig.report("h1", "h2", uuid=ids.new_uuid())
    assert answer.refused == ("h1",)
    assert rig.changed == ["h1", "h2"]


def untimed(reply: HeartbeatReply) -> HeartbeatReply:
    """Return a heartbeat reply without its timestamp."""
    assert reply.time is not None
    assert abs(reply.time - clock.utcnow()) < timedelta(minutes=5)
    return msgspec.structs.replace(reply, time=None)


def test_a_heartbeat_of_an_unknown_agent_triggers_host_reports(rig: ConductorHarness) -> None:
    assert untimed(rig.beat()) == HeartbeatReply(unknown=True)
    assert rig.seen == []


def test_a_heartbeat_reaches_the_open_commands(rig: ConductorHarness) -> None:
    rig.report("h1")
    assert untimed(rig.beat(in_hand=("w/s/1",))) == HeartbeatReply(stored=True)
    assert rig.seen == [("a1", 1, ("w/s/1",))]


def test_a_restarted_agent_with_other_hosts_than_on_record_is_asked_for_reports(rig: ConductorHarness) -> None:
    rig.report("h1")
    assert not rig.beat(epoch=2, count=1, first=True).unknown
    assert not rig.beat(epoch=2, count=2).unknown
    assert rig.beat(epoch=3, count=2, first=True).unknown
    assert rig.beat(epoch=3, count=1, first=True).unknown  # until it has reported
    rig.report("h1", epoch=3)
    assert not rig.beat(epoch=3, count=1, first=True).unknown


def test_a_heartbeat_can_request_the_disabled_hosts(rig: ConductorHarness) -> None:
    rig.report("h1", "h2")
    with rig.cell.write() as connection:
        known = services.find_service(connection, "h2", "nova-compute")
        services.set_disabled(connection, known.id, disabled=True)
    assert rig.beat(ask=True).disabled == ("h2",)
    assert rig.beat().disabled is None
    assert rig.report("h1", "h2").disabled == ("h2",)


def test_an_agent_with_an_old_epoch_is_refused(rig: ConductorHarness) -> None:
    rig.report("h1", epoch=5)
    with pytest.raises(Conflict):
        rig.beat(epoch=4)
    with pytest.raises(Conflict):
        rig.report("h2", epoch=4)


def test_our_own_services_are_listed_and_beat(cell: Database) -> None:
    heart = Heartbeat(cell, "ctl", CONDUCTOR | SCHEDULER, report_interval=60)
    heart.start()
    heart.beat()
    heart.stop()
    with cell.read() as connection:
        found = services.list_services(connection, host="ctl")
    assert [(row.binary, row.topic, row.report_count) for row in found] == [
        ("nova-conductor", "conductor", 1),
        ("nova-scheduler", "scheduler", 1),
    ]


def test_hosts_stay_up_while_the_database_takes_no_heartbeats(cell: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise MemoryError

    monkeypatch.setattr(services, "record_heartbeat", fail)
    with jumping_clock() as jumping:
        heartbeat, heard, dead = Heartbeat(cell, "here", SCHEDULER), clock.after(-5), clock.after(-100)
        jumping.seconds = 600
        with pytest.raises(MemoryError):
            heartbeat.beat()
        assert liveness.is_up(heard, clock.utcnow(), 60)
        assert not liveness.is_up(dead, clock.utcnow(), 60)
        jumping.seconds = 660
        assert not liveness.is_up(heard, clock.utcnow(), 60)


def test_metrics_change_only_the_agents_own_hosts_and_not_their_update_time(cell: Database, api: Database) -> None:
    harness = ConductorHarness(cell, api)
    harness.report("h1")
    harness.report("h2", agent="a2")
    metrics = HostMetrics("simulated", clock.utcnow(), ("cpu.percent",), {"h1": (7,), "h2": (8,), "h3": (9,)})
    harness.bus.call(calls.host_reports, HostReports("a1", 1, 74, (), metrics))
    with cell.read() as connection:
        nodes = compute_nodes.list_for_hosts(connection, ["h1", "h2", "h3"])
    assert [(node.metrics, node.updated_at) for node in nodes] == [
        ([{"name": "cpu.percent", "value": 7}], None),
        ([], None),
    ]


def test_a_new_host_its_metrics_and_an_unreachable_hypervisor_are_notified(cell: Database, api: Database) -> None:
    sender = mock.Mock()
    notifications = Notifications(lambda: sender)
    rig = ConductorHarness(cell, api, notifications=notifications)
    for _ in range(2):
        rig.report("h1", host_ip="192.0.2.1")
    metrics = HostMetrics("libvirt.LibvirtDriver", clock.utcnow(), ("cpu.percent",), {"h1": (40,)})
    rig.bus.call(calls.host_reports, HostReports("a1", 1, 74, (), metrics))
    for silent in (("h1",), ("h1",), ()):
        rig.beat(silent=silent)
    notifications.start()
    notifications.stop()
    sent = [call.args[0] for call in sender.send.call_args_list]
    assert [row.event_type for row in sent] == [
        "service.create", "compute.metrics.update", "metrics.update", "libvirt.connect.error", "service.update",
        "service.update",
    ]  # fmt: skip
    _, legacy, measured, error, disabled, enabled = (row.payload.get("nova_object.data", row.payload) for row in sent)
    assert (legacy["metrics"][0]["value"], measured["metrics"][0]["nova_object.data"]["value"]) == (0.4, 40)
    assert (error["ip"], sent[3].error, sent[3].publisher) == ("192.0.2.1", True, "nova-compute:h1")
    assert (disabled["disabled"], enabled["disabled"]) == (True, False)
