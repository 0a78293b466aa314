"""Volume usage notifications report bytes read and written, summed across guest restarts."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from kilonova.bus.diagnostics import Diagnostics, DiskUse
from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications
from kilonova.conductor.volume_usage import VolumeUsagePoller
from kilonova.core import states
from kilonova.core.server import BlockDevice, ServerExtra
from kilonova.db.queries import block_devices, servers
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server
from tests.workflows.harness import jumping_clock

VOLUME = "11111111-2222-3333-4444-555555555555"


class Listener:
    """A notification sender that records what it sends."""

    def __init__(self) -> None:
        self.heard: list[Notification] = []

    def send(self, notification: Notification) -> None:
        self.heard.append(notification)

    def close(self) -> None:
        return


class Host:
    """The bus to an agent whose guest has a root disk and a volume. counted: bytes read since the guest's start."""

    def __init__(self) -> None:
        self.counted = 0

    def call(self, _row: Any, _request: Any, **_more: Any) -> Diagnostics:
        disks = (DiskUse(7, 7, 7, 7, 0), DiskUse(self.counted, self.counted // 10, 5, 1, 0, VOLUME))
        return Diagnostics(states.RUNNING, "libvirt", disks=disks)


@pytest.fixture
def running(cell: Database) -> str:
    """A running server with a volume, one that is off, and one without volumes."""
    found = [server("s", host="h", power_state=power) for power in (states.RUNNING, states.SHUTDOWN, states.RUNNING)]
    device = BlockDevice(uuid=VOLUME, source_type="volume", destination_type="volume", volume_id=VOLUME)
    with cell.write() as connection:
        for number, one in enumerate(found):
            servers.insert(connection, one, ServerExtra())
            if number < 2:
                block_devices.insert(connection, one.uuid, [msgspec.structs.replace(device, uuid=one.uuid)])
    return found[0].uuid


def test_usage_is_summed_up_over_restarts_and_sent_by_one_conductor(cell: Database, running: str) -> None:
    host, listener = Host(), Listener()
    api: Any = SimpleNamespace(bus=host, agent_of=lambda _host: SimpleNamespace(agent="a", up=True))
    conductors = [VolumeUsagePoller(api, cell, Notifications(lambda: listener), 600) for _ in range(2)]
    with jumping_clock() as jumping:
        for minute, counted in enumerate((100, 250, 30)):  # it was restarted before the last one
            jumping.seconds = 600 * minute
            host.counted = counted
            assert [conductor.send() for conductor in conductors] == [1, 0]
    versioned, others = listener.heard[::2], listener.heard[1::2]
    data = [row.payload["nova_object.data"] for row in versioned]
    assert [(row["read_bytes"], row["reads"], row["writes"]) for row in data] == [
        (100, 10, 1),
        (250, 25, 1),
        (280, 28, 1),
    ]
    assert {(row["instance_uuid"], row["volume_id"]) for row in data} == {(running, VOLUME)}
    assert [row.payload["read_bytes"] for row in others] == [100, 250, 280]
    assert {row.event_type for row in listener.heard} == {"volume.usage"}
    assert versioned[0].publisher == "nova-compute:h"
