"""Test helpers that run `kilonova up` as a subprocess and send HTTP requests to it."""

from __future__ import annotations

import json
import signal
import socket
import ssl
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

import yaml

from tests import exchanges

NETWORKS = ("--private-cidr", "127.100.0.0/16", "--public-cidr", "127.101.0.0/24")
_HAND_OVER = """
import os, sys
os.dup2(int(sys.argv[1]), 3)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="1")
os.execv(sys.argv[2], sys.argv[2:])
"""


class Command:
    """`kilonova` on one state directory."""

    def __init__(self, state_dir: Path) -> None:
        self.state_dir = state_dir
        self._log = (state_dir.parent / "standard-error").open("w+")
        self._running: subprocess.Popen[str] | None = None

    def up(self, *more: str, listening: socket.socket | None = None) -> list[str]:
        """Start it in the foreground; the lines until `ready`, or all lines when it ends.

        listening: handed over as systemd does it.
        """
        command = [sys.executable, "-m", exchanges.COMMAND, "up", "--state-dir", str(self.state_dir), "--port", "0"]
        given = (listening.fileno(),) if listening else ()
        if listening:
            command = [sys.executable, "-c", _HAND_OVER, str(listening.fileno()), *command]
        self._running = subprocess.Popen(
            [*command, *more], stdout=subprocess.PIPE, stderr=self._log, text=True, pass_fds=given
        )
        assert self._running.stdout
        lines = []
        for line in self._running.stdout:
            lines.append(line.rstrip("\n"))
            if line.startswith("ready"):
                break
        return lines

    def run(self, *words: str) -> str:
        """Run another `kilonova` command to completion and return its standard output."""
        command = [sys.executable, "-m", "kilonova.cmd.main", *words]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Send a signal; the exit code."""
        assert self._running
        self._running.send_signal(number)
        return self.ended()

    def ended(self) -> int:
        """Wait for the process to exit and return its exit code."""
        assert self._running
        return self._running.wait(60)

    def said(self) -> str:
        """Return the standard error output so far."""
        self._log.seek(0)
        return self._log.read()

    def close(self) -> None:
        """Kill what still runs."""
        if self._running and self._running.poll() is None:
            self._running.kill()
            self._running.wait()
        if self._running and self._running.stdout:
            self._running.stdout.close()
        self._log.close()

    def cloud(self, name: str) -> dict[str, Any]:
        """A cloud of clouds.yaml."""
        clouds: dict[str, dict[str, Any]] = yaml.safe_load((self.state_dir / "clouds.yaml").read_text())["clouds"]
        return clouds[name]


def call(
    url: str, body: object = None, token: str = "", trusting: ssl.SSLContext | None = None
) -> tuple[dict[str, str], Any]:
    """Send a request without any proxy; return the response headers and JSON document."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json", "X-Auth-Token": token})
    secure = urllib.request.HTTPSHandler(context=trusting)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), secure)
    with opener.open(request, timeout=60) as answer:
        return dict(answer.headers), json.loads(answer.read() or b"null")


def login(cloud: dict[str, Any], trusting: ssl.SSLContext | None = None) -> tuple[str, dict[str, str]]:
    """A token for a cloud of clouds.yaml, and the public endpoints by type of service."""
    auth = cloud["auth"]
    user = {"name": auth["username"], "password": auth["password"], "domain": {"id": auth["user_domain_id"]}}
    scope = {"project": {"name": auth["project_name"], "domain": {"id": auth["project_domain_id"]}}}
    if "system_scope" in auth:
        scope = {"system": {"all": True}}
    wanted = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}}
    headers, document = call(f"{auth['auth_url']}/v3/auth/tokens", wanted, trusting=trusting)
    services = document["token"]["catalog"]
    public = {
        service["type"]: endpoint["url"]
        for service in services
        for endpoint in service["endpoints"]
        if endpoint["interface"] == "public"
    }
    return headers["X-Subject-Token"], public
