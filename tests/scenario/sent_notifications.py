"""Configuration that writes notifications to the log, and a test helper that reads them back."""

from __future__ import annotations

import json
from typing import Any

from tests.support.cloud import RunningCloud

CONFIG = """
[oslo_messaging_notifications]
driver = log
[notifications]
notification_format = both
"""


def sent(here: RunningCloud) -> list[dict[str, Any]]:
    """The notifications in the log."""
    return [json.loads(line[line.index("{") :]) for line in here.log() if '"event_type"' in line]
