"""In-memory recording of the API calls that clients make to one cloud."""

from __future__ import annotations

import threading
from typing import Final

import msgspec

from kilonova import __version__
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import NotFound
from kilonova.http.call_capture import Exchange
from kilonova.http.masking import mask_json
from kilonova.http.operation import SERVICE
from kilonova.http.server.request_body import count_received_bytes
from kilonova.lab.calls.recording import Call, Caller, Recording, replace_base_url

MAX_BYTES: Final = 64 * 1024 * 1024
_BYTES_PER_CALL: Final = 1000  # besides its path and bodies


class RecordingNotFound(NotFound):
    code = "nothing_recorded"
    message = "No recording was started since the cloud's last start or reset. `kilonova calls start` starts one."


class Recorder:
    """A thread-safe, in-memory recorder of one cloud's API calls.

    active: whether it is recording.
    truncated: whether it stopped because the recording reached MAX_BYTES.
    """

    def __init__(self, api: ApiContext, base_url: str) -> None:
        self._api, self._base_url = api, base_url
        self._lock = threading.Lock()
        self.active = self.truncated = False
        self._names: dict[str, dict[str, str]] | None = None
        self._calls: list[Call] = []
        self._bytes = 0

    @property
    def count(self) -> int:
        """The number of recorded calls."""
        return len(self._calls)

    def start(self) -> None:
        """Discard the API calls recorded earlier, and start recording."""
        resources = {"images": self._api.images.list_images(), "networks": self._api.network.list_networks()}
        with self._lock:
            self._names = {
                kind: {row["id"]: row["name"] for row in rows if row["name"]} for kind, rows in resources.items()
            }
            self._calls, self._bytes, self.active, self.truncated = [], 0, True, False

    def stop(self) -> None:
        """Stop recording, but keep the calls recorded so far."""
        self.active = False

    def to_json(self) -> bytes:
        """Return the recorded API calls as JSON. Raises RecordingNotFound if recording was never started."""
        with self._lock:
            if self._names is None:
                raise RecordingNotFound
            recording = Recording("kilonova-calls-1", self.truncated, self._names, self._calls, __version__)
            return msgspec.json.encode(recording)

    def add(self, exchange: Exchange) -> None:
        """Record a call if recording is active. Calls to the lab API are skipped, except those to /lab/faults."""
        if not self.active or (exchange.environ[SERVICE] == "lab" and not exchange.path.startswith("/lab/faults")):
            return
        call = self._to_call(exchange)
        with self._lock:
            self._bytes += len(call.path) + len(call.body or b"") + len(call.response) + _BYTES_PER_CALL
            if self._bytes > MAX_BYTES:
                self.active, self.truncated = False, True
            else:
                self._calls.append(call)

    def _to_call(self, exchange: Exchange) -> Call:
        """Convert an HTTP exchange to a `Call`. Bodies stay JSON text, which needs far less memory than objects."""
        body = mask_json(exchange.body)
        response = mask_json(b"".join(exchange.response)) if isinstance(exchange.response, list | tuple) else None
        return Call(
            method=exchange.environ["REQUEST_METHOD"],
            path=exchange.path,
            status=exchange.status,
            caller=_to_caller(exchange.caller) if exchange.caller else None,
            headers=exchange.headers,
            body=msgspec.Raw(replace_base_url(body, self._base_url)) if body else None,
            data_size=0 if body else count_received_bytes(exchange.environ),
            response=msgspec.Raw(replace_base_url(response, self._base_url)),
        )


def _to_caller(ctx: Context) -> Caller:
    return Caller(ctx.user_name or "", ctx.user_id or "", ctx.project_name, ctx.project_id, bool(ctx.system_scope))
