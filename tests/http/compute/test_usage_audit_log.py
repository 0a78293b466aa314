"""The instance usage audit: the notifications it sends and the log that administrators see."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import Any

import pytest

from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications
from kilonova.conductor.usage_audit import UsageAuditor
from kilonova.core import clock
from kilonova.core.audit_period import AuditPeriod
from kilonova.db.cell_schema import instances, usage_audits
from kilonova.db.queries import usage_audits as queries
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient

PATH = "/os-instance_usage_audit_log"
MONTH = AuditPeriod()
START, END = MONTH.get_last_completed(clock.utcnow())


class RecordingSender:
    """A notification sender that records notifications. broken: IDs of servers for which sending fails."""

    def __init__(self) -> None:
        self.heard: list[Notification] = []
        self.broken: set[str] = set()

    def send(self, notification: Notification) -> None:
        payload = notification.payload
        if {payload.get("instance_id"), payload.get("nova_object.data", {}).get("uuid")} & self.broken:
            raise OSError("no broker")
        self.heard.append(notification)

    def close(self) -> None:
        """Nothing is open."""


@pytest.fixture
def listener() -> RecordingSender:
    return RecordingSender()


@pytest.fixture
def auditor(cell: Database, listener: RecordingSender) -> Iterator[UsageAuditor]:
    yield UsageAuditor(cell, MONTH, Notifications(lambda: listener))
    with cell.write() as connection:
        connection.execute(usage_audits.delete())


@pytest.fixture
def old(server: dict[str, Any], cell: Database) -> Iterator[str]:
    """The one server that was launched before the end of the last period."""

    def launch(moment: datetime) -> None:
        with cell.write() as connection:
            mine = instances.update().where(instances.c.uuid == server["id"])
            connection.execute(mine.values(launched_at=moment))

    with cell.write() as connection:  # servers of other tests
        others = instances.update().where(instances.c.launched_at < END)
        connection.execute(others.values(launched_at=clock.utcnow()))
    launch(END - timedelta(days=1))
    yield str(server["id"])
    launch(clock.utcnow())


@pytest.fixture
def hosts(admin: ComputeClient) -> list[str]:
    """The names of the existing hosts; another test may have removed one."""
    return sorted(one["host"] for one in admin.get("/os-services?binary=nova-compute")["services"])


def log(admin: ComputeClient, moment: str = "") -> dict[str, Any]:
    (found,) = admin.get(f"{PATH}/{moment}" if moment else PATH).values()
    return dict(found)


def test_before_the_audit_no_host_has_run(admin: ComputeClient, hosts: list[str]) -> None:
    assert log(admin) == {
        "period_beginning": f"{START:%Y-%m-%d} 00:00:00",
        "period_ending": f"{END:%Y-%m-%d} 00:00:00",
        "num_hosts": len(hosts),
        "num_hosts_done": 0,
        "num_hosts_running": 0,
        "num_hosts_not_run": len(hosts),
        "hosts_not_run": hosts,
        "total_instances": 0,
        "total_errors": 0,
        "overall_status": f"0 of {len(hosts)} hosts done. 0 errors.",
        "log": {},
    }


def test_each_server_of_the_period_is_notified_once_in_both_formats(
    admin: ComputeClient, auditor: UsageAuditor, listener: RecordingSender, old: str
) -> None:
    for _ in range(2):
        auditor.audit()
    plain, versioned = listener.heard
    assert (plain.event_type, versioned.event_type) == ("compute.instance.exists", "instance.exists")
    assert (plain.payload["instance_id"], plain.payload["audit_period_beginning"]) == (old, str(START))
    data = versioned.payload["nova_object.data"]
    assert (data["uuid"], versioned.payload["nova_object.name"]) == (old, "InstanceExistsPayload")
    assert data["audit_period"]["nova_object.data"]["audit_period_ending"] == clock.iso_z(END)
    found = log(admin)
    assert (found["overall_status"], found["total_instances"]) == ("ALL hosts done. 0 errors.", 1)
    host = plain.publisher.removeprefix("compute.")
    assert found["log"][host] == {"state": "DONE", "instances": 1, "errors": 0, "message": "1 instances, 0 errors."}


def test_a_notification_that_cannot_be_sent_is_counted(
    admin: ComputeClient, auditor: UsageAuditor, listener: RecordingSender, old: str
) -> None:
    listener.broken.add(old)
    auditor.audit()
    found = log(admin)
    assert (found["total_errors"], found["overall_status"]) == (1, "ALL hosts done. 1 errors.")


def test_a_conductor_continues_the_work_of_another_that_has_stopped(
    admin: ComputeClient, auditor: UsageAuditor, listener: RecordingSender, old: str, cell: Database, hosts: list[str]
) -> None:
    assert queries.begin(cell, "sim-0001", START, END) is not None
    assert queries.begin(cell, "sim-0001", START, END) is None
    auditor.audit()
    assert (log(admin)["num_hosts_running"], log(admin)["num_hosts_done"]) == (1, len(hosts) - 1)
    with cell.write() as connection:
        late = usage_audits.update().where(usage_audits.c.state == queries.RUNNING)
        connection.execute(late.values(created_at=clock.after(-700), updated_at=None))
    auditor.audit()
    assert log(admin)["num_hosts_done"] == len(hosts)
    assert len(listener.heard) == 2


def test_a_time_selects_the_period_that_ended_before(admin: ComputeClient) -> None:
    assert log(admin, "2026-03-14%2005:10:00")["period_beginning"] == "2026-02-01 00:00:00"
    assert log(admin, "2026-03-01%2000:00:00.5")["period_ending"] == "2026-03-01 00:00:00"
    for wrong in ("2026-03-14", "yesterday", "2026-02-30%2000:00:00"):
        assert "Invalid timestamp for date" in admin.refused(400, "GET", f"{PATH}/{wrong}")


def test_only_administrators_see_the_log(demo: ComputeClient) -> None:
    assert demo.status("GET", PATH) == demo.status("GET", f"{PATH}/2026-03-14%2005:10:00") == 403
