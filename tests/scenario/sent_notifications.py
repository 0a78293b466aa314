"""Configuration that writes notifications to the log, and a test helper that reads them back."""

from __future__ import annotations

import json
from typing import Any

from tests.scenario.running_cloud import RunningCloud

CONFIG = """
[oslo_messaging_notifications]
driver = log
[notifications]
notification_format = both
"""


def sent(here: RunningCloud) -> list[dict[str, Any]]:
    """The notifications in the log. The scheduler's come first: it has a queue of its own, so either may be ahead."""
    rows = [json.loads(line[line.index("{") :]) for line in here.log() if '"event_type"' in line]
    return sorted(rows, key=lambda row: not row["event_type"].startswith("scheduler."))
