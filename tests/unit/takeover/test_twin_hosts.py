"""Which hosts of Nova a twin takes to be down."""

from datetime import datetime
from unittest.mock import Mock

from kilonova.takeover.rows import EPOCH
from kilonova.takeover.twin.hosts import CellHosts


def test_a_host_with_the_zero_date_of_mysql_as_its_heartbeat_is_down():
    service = {"binary": "nova-compute", "deleted": 0, "created_at": datetime(2026, 1, 1)}
    services = [
        service | {"host": "alive", "last_seen_up": datetime(2026, 6, 1)},
        service | {"host": "zero", "last_seen_up": "0000-00-00 00:00:00"},  # as PyMySQL returns it
    ]
    cell = Mock(database=Mock(read=lambda table: services if table == "services" else []))
    assert CellHosts(cell, Mock())._find_silent(60) == {"zero": EPOCH}
