"""Runs `kilonova up` as a child process, and logs in to its cloud."""

from __future__ import annotations

import json
import re
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import yaml

from kilonova.http.transport import SocketTransport
from tests import exchanges
from tests.support import compute_client as compute
from tests.support.processes import START_WITHIN, Process
from tests.support.waiting import wait_until

NETWORKS = ("--private-cidr", "127.100.0.0/16", "--public-cidr", "127.101.0.0/24")
_HAND_OVER = """
import os, sys
os.dup2(int(sys.argv[1]), 3)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="1")
os.execv(sys.argv[2], sys.argv[2:])
"""


class _Transport(SocketTransport):
    """Sends the requests of a `ComputeClient` to the cloud's present address."""

    url = compute.BASE

    def send(self, method, url, *arguments, **options):
        return super().send(method, url.replace(compute.BASE, self.url, 1), *arguments, **options)


class CloudProcess:
    """`kilonova up` on one state directory. command: replaces `kilonova`. options: those of `Popen`."""

    def __init__(self, state_dir: Path, command: Sequence[str] = (sys.executable, "-m", exchanges.COMMAND), **options):
        self.state_dir, self._command, self._options, self._transport = state_dir, command, options, _Transport()
        self.process: Process | None = None

    def up(self, *options: str, listening: socket.socket | None = None) -> list[str]:
        """Start it on a free port. Return the lines that it prints until it is ready or ends.

        listening: handed over as systemd does it.
        """
        if self.process is None:
            self._output = tempfile.TemporaryDirectory()
        words, folder = ["up", "--state-dir", str(self.state_dir), "--port", "0", *options], Path(self._output.name)
        command, files = self._command, ()
        if listening:
            command, files = [sys.executable, "-c", _HAND_OVER, str(listening.fileno()), *command], [listening.fileno()]
        with (folder / "stderr").open("a") as errors:
            self.process = Process("up", words, folder, command, stderr=errors, pass_fds=files, **self._options)
            self.process.start()
        wait_until(lambda: self._is_ready() or self.process.code is not None, 2 * START_WITHIN, interval=0.005)
        return self.process.output.splitlines()

    def start(self, *options: str) -> list[str]:
        """Call `up`, and assert that the cloud is ready."""
        lines = self.up(*options)
        assert self._is_ready(), self.said()
        return lines

    def _is_ready(self) -> bool:
        return bool(re.search(r"^ready.*\n", self.process.output, re.MULTILINE))

    def run(self, *words: str | Path) -> str:
        """Run another command for this state directory, which must succeed. Return its standard output."""
        return subprocess.check_output([*self._command, *words, "--state-dir", self.state_dir], text=True, timeout=60)

    def stop(self, number: int = signal.SIGTERM) -> int:
        """Send a signal, and return the exit code."""
        self.process.send_signal(number)
        return self.ended()

    def ended(self) -> int:
        """Wait for the process to exit and return its exit code."""
        return self.process.ends(60)

    def said(self) -> str:
        """Return the standard error output so far."""
        return Path(self._output.name, "stderr").read_text()

    def close(self) -> None:
        """Kill the process if it still runs, and pass on its standard error output."""
        if self.process:
            self.process.kill()
            sys.stderr.write(self.said())
            self._output.cleanup()
            self.process = None

    @property
    def url(self) -> str:
        return json.loads((self.state_dir / "process.json").read_text())["url"]

    def password(self, user: str) -> str:
        return json.loads((self.state_dir / "secrets.json").read_text())[f"{user}_password"]

    def login(self, user: str, version: str = "2.96") -> compute.ComputeClient:
        """Return a client of admin, demo or alt_demo with a new token."""
        self._transport.url = self.url
        return compute.login(self._transport, user, user, self.password(user)).at(version)

    def cloud(self, name: str) -> dict[str, Any]:
        """A cloud of clouds.yaml."""
        clouds: dict[str, dict[str, Any]] = yaml.safe_load((self.state_dir / "clouds.yaml").read_text())["clouds"]
        return clouds[name]


@contextmanager
def up(state_dir: Path, *options: str, end: int = signal.SIGTERM, **more) -> Iterator[CloudProcess]:
    """Run a cloud during the block, and then send it the signal `end`. more: see `CloudProcess`."""
    with closing(CloudProcess(state_dir, **more)) as cloud:
        cloud.start(*options)
        try:
            yield cloud
        finally:
            cloud.stop(end)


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
