"""Status queries and shutdown for the `kilonova up` process that owns a state directory.

HTTP requests to the process ignore proxy variables.
"""

from __future__ import annotations

import http.client
import json
import os
import signal
import ssl
from contextlib import closing, suppress
from dataclasses import field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kilonova.cmd.support import state_dir
from kilonova.core import clock
from kilonova.core.data_classes import dataclass


@dataclass(frozen=True)
class CloudProcess:
    """The status of a `kilonova up` process.

    state: "stopped", "starting", "ready", or "silent" if the process runs but does not respond.
    """

    state: str
    pid: int | None = None
    url: str | None = None
    hosts: int | None = None
    health: dict[str, Any] = field(default_factory=dict)
    options: str = ""  # those that a restart must repeat, quoted for a shell


def read_state(path: Path) -> CloudProcess:
    """Return the current state of the cloud in a state directory."""
    process = state_dir.read_process_info(path)
    if process is None:
        return CloudProcess("stopped")
    if not process:
        return CloudProcess("starting")
    health = read_health(process["url"])
    state = "silent" if health is None else "ready"
    options = process.get("listen_options", "") + process.get("config_options", "")
    return CloudProcess(state, process["pid"], process["url"], process.get("hosts"), health or {}, options)


def read_health(url: str, *, timeout: float = 5) -> dict[str, Any] | None:
    """Return the JSON object from `/healthz`: `{}` if the body is not one, None if the request fails."""
    try:
        with closing(_connect(url, timeout)) as connection:
            connection.request("GET", f"{urlsplit(url).path}/healthz")
            response = connection.getresponse()
            if response.status >= 300:
                return None
            document = json.loads(response.read() or b"{}")
    except (OSError, http.client.HTTPException):
        return None
    except ValueError:
        return {}
    return document if isinstance(document, dict) else {}


def _connect(url: str, timeout: float) -> http.client.HTTPConnection:
    if not url.startswith("https:"):
        return http.client.HTTPConnection(urlsplit(url).netloc, timeout=timeout)
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # no certificate check, because the request contains no secret
    unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
    return http.client.HTTPSConnection(urlsplit(url).netloc, timeout=timeout, context=unverified)


def stop(path: Path, pid: int, *, timeout: float) -> bool:
    """Send SIGTERM and wait until the process has released the directory. Returns False after `timeout` seconds."""
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGTERM)
    deadline = clock.monotonic() + timeout
    while state_dir.read_process_info(path) is not None:
        if clock.monotonic() > deadline:
            return False
        clock.sleep(0.01)
    return True
