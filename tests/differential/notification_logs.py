"""Reads the notifications that either cloud writes with oslo.messaging's `log` driver."""

import json
import logging
import time
from collections import deque
from contextlib import contextmanager
from unittest import mock

from kilonova.bus.notifications import Notifications
from kilonova.workflows.engine.engine import Engine
from tests.support.waiting import wait_until
from tests.workflows.harness import live_rows

LOGGER = "oslo.messaging.notification"
QUIET_S = 1.5
_MARKER = "test.marker"


class NovaLogs:
    """The logs of Nova's processes, from their present end."""

    def __init__(self, directory):
        files = (*directory.glob("nova-*.log"), *directory.glob("sim-*.log"))
        self._offsets = {file: file.stat().st_size for file in files}

    def take(self):
        """Return the new notifications in the order of their times, once there was none for `QUIET_S`."""
        found = []
        while True:
            time.sleep(QUIET_S)
            if not (new := list(self._read())):
                return sorted(found, key=lambda message: message["timestamp"])
            found += new

    def _read(self):
        for file, offset in self._offsets.items():
            with file.open("rb") as stream:
                stream.seek(offset)
                data = stream.read()
            data = data[: data.rfind(b"\n") + 1]
            self._offsets[file] += len(data)
            for line in data.decode().splitlines():
                if f" {LOGGER}." in line and '{"message_id"' in line:
                    yield json.JSONDecoder().raw_decode(line, line.index('{"message_id"'))[0]


class _Collector(logging.Handler):
    def __init__(self):
        super().__init__()
        self.messages = deque()

    def emit(self, record):
        self.messages.append(json.loads(record.getMessage()))


@contextmanager
def collect_from_kilonova():
    """Yield a function like `NovaLogs.take` for a cloud that starts in this process within the block."""
    collector, logger = _Collector(), logging.getLogger(LOGGER)

    def take():
        engine, sender = engines.call_args.args[0], senders.call_args.args[0]
        wait_until(lambda: not live_rows(engine._api) and not engine.live)  # the engine hears of new rows later
        sender.send(_MARKER, dict, "test", versioned=True)
        found = []
        while (message := wait_until(lambda: collector.messages).popleft())["event_type"] != _MARKER:
            found.append(message)
        return found

    with (
        mock.patch.object(Engine, "start", autospec=True, side_effect=Engine.start) as engines,
        mock.patch.object(Notifications, "start", autospec=True, side_effect=Notifications.start) as senders,
        mock.patch.multiple(logger, handlers=[collector], propagate=False),
    ):
        logger.setLevel(logging.INFO)
        yield take
