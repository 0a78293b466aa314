"""The cloud under benchmark: login, a minimal API client, and the CPU and memory usage of its processes.

It is independent of Kilonova: any OpenStack cloud on this machine can be a target. Uses only the standard library.
"""

from __future__ import annotations

import http.client
import json
import os
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

MICROVERSION = "2.96"  # the newest that the peer supports
FLAVOR, IMAGE = "bench-nano", "bench-tiny"
_TICKS = os.sysconf("SC_CLK_TCK")
_PAGE = os.sysconf("SC_PAGE_SIZE")


class RequestFailed(Exception):
    """A request of the benchmark got an unexpected response."""


@dataclass(slots=True)
class Api:
    """A keep-alive HTTP connection to one service. Must not be shared between threads or processes."""

    url: str
    token: str = ""
    version: str = f"compute {MICROVERSION}"
    _connection: http.client.HTTPConnection | None = field(default=None, repr=False)

    def send(
        self, method: str, path: str, body: Any = None, content_type: str = "application/json"
    ) -> tuple[int, http.client.HTTPMessage, bytes]:
        """Send a request; return its status, headers and body. Raises OSError or HTTPException on connection errors."""
        place = urlsplit(self.url)
        if self._connection is None:
            self._connection = http.client.HTTPConnection(place.hostname or "", place.port or 80, timeout=300)
        headers = {"Accept": "application/json", "OpenStack-API-Version": self.version}
        if self.token:
            headers["X-Auth-Token"] = self.token
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        if data is not None:
            headers["Content-Type"] = content_type
        try:
            self._connection.request(method, place.path.rstrip("/") + path, data, headers)
            response = self._connection.getresponse()
            return response.status, response.headers, response.read()
        except (OSError, http.client.HTTPException):
            self._connection.close()
            self._connection = None
            raise

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request and return the parsed JSON response. Raises RequestFailed if the status is 300 or above."""
        status, _, data = self.send(method, path, body)
        if status >= 300:
            raise RequestFailed(f"{method} {self.url}{path}: {status} {data[:300]!r}")
        return json.loads(data) if data else None


@dataclass(frozen=True, slots=True)
class Target:
    """A cloud under benchmark, with an administrator's token.

    roots: the ids of its top-level processes.
    urls: the public URL of each service type.
    """

    name: str
    token: str
    compute_url: str
    project: str
    flavor: str
    image: str
    roots: tuple[int, ...]
    urls: dict[str, str] = field(default_factory=dict)

    def compute(self) -> Api:
        """Return a new connection to the compute API."""
        return Api(self.compute_url, self.token)

    def cpu(self) -> float:
        """Return the CPU seconds that the cloud's processes have used so far."""
        return sum(process.cpu for process in list_process_tree(self.roots))

    def rss(self) -> float:
        """Return the resident memory of the cloud's processes in MB. Shared pages count once per process."""
        return sum(process.rss for process in list_process_tree(self.roots))

    def pss(self) -> float:
        """Return the proportional set size of the cloud's processes in MB. A shared page counts once in all."""
        texts = [Path(f"/proc/{process.pid}/smaps_rollup").read_text() for process in list_process_tree(self.roots)]
        return sum(int(text.partition("\nPss:")[2].split()[0]) for text in texts) / 1024


def log_in(name: str, login: dict[str, str], roots: Iterable[int], urls: Mapping[str, str] | None = None) -> Target:
    """Log in to a cloud with an administrator's OS_* variables, and prepare it for benchmarks.

    Lifts the compute quotas, and creates the benchmark's flavor and image if they are missing.
    urls: by service type; these replace those of the catalog.
    """
    auth_url = login["OS_AUTH_URL"].rstrip("/")
    token, details = issue_token(auth_url if auth_url.endswith("/v3") else f"{auth_url}/v3", login)
    urls = _get_public_urls(details["catalog"], login.get("OS_REGION_NAME")) | dict(urls or {})
    compute, project = Api(urls["compute"], token), details["project"]["id"]
    quota = {"quota_set": {"instances": -1, "cores": -1, "ram": -1, "force": True}}
    compute.call("PUT", f"/os-quota-sets/{project}", quota)
    images = urls["image"].rstrip("/")
    image = _ensure_image(Api(images if images.endswith("/v2") else f"{images}/v2", token))
    return Target(name, token, urls["compute"], project, _ensure_flavor(compute), image, tuple(roots), urls)


def read_openrc(path: Path) -> dict[str, str]:
    """Return the OS_* variables that a shell file exports."""
    variables = {}
    for line in path.read_text().splitlines():
        words = shlex.split(line, comments=True)
        for word in words[1:] if words[:1] == ["export"] else words[:1]:
            name, equals, value = word.partition("=")
            if equals and name.startswith("OS_"):
                variables[name] = value
    return variables


def issue_token(url: str, login: dict[str, str]) -> tuple[str, dict[str, Any]]:
    """Get a Keystone token with the OS_* variables in `login`; return the token and its details.

    url: the identity URL with its version. Raises RequestFailed if the login fails.
    """

    def domain(kind: str) -> dict[str, str]:
        by_id = login.get(f"OS_{kind}_DOMAIN_ID")
        return {"id": by_id} if by_id else {"name": login.get(f"OS_{kind}_DOMAIN_NAME", "Default")}

    user = {"name": login["OS_USERNAME"], "password": login["OS_PASSWORD"], "domain": domain("USER")}
    auth = {
        "identity": {"methods": ["password"], "password": {"user": user}},
        "scope": {"project": {"name": login["OS_PROJECT_NAME"], "domain": domain("PROJECT")}},
    }
    status, headers, body = Api(url).send("POST", "/auth/tokens", {"auth": auth})
    if status != 201:
        raise RequestFailed(f"{url} gives no token: {status} {body[:300]!r}")
    return str(headers["X-Subject-Token"]), json.loads(body)["token"]


def _get_public_urls(catalog: list[dict[str, Any]], region: str | None) -> dict[str, str]:
    return {
        service["type"]: endpoint["url"]
        for service in catalog
        for endpoint in service["endpoints"]
        if endpoint["interface"] == "public" and region in (None, endpoint["region"])
    }


def _ensure_flavor(compute: Api) -> str:
    for flavor in compute.call("GET", "/flavors")["flavors"]:
        if flavor["name"] == FLAVOR:
            return str(flavor["id"])
    fields = {"name": FLAVOR, "vcpus": 1, "ram": 64, "disk": 0}
    return str(compute.call("POST", "/flavors", {"flavor": fields})["flavor"]["id"])


def _ensure_image(images: Api) -> str:
    for image in images.call("GET", f"/images?name={IMAGE}")["images"]:
        if image["status"] == "active":
            return str(image["id"])
    fields = {"name": IMAGE, "disk_format": "raw", "container_format": "bare", "visibility": "public"}
    image_id = str(images.call("POST", "/images", fields)["id"])
    status, _, body = images.send("PUT", f"/images/{image_id}/file", bytes(1024), "application/octet-stream")
    if status != 204:
        raise RequestFailed(f"the image cannot be uploaded: {status} {body[:300]!r}")
    return image_id


# -- processes ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Process:
    """A process's ids and usage, from /proc/PID/stat. cpu: in seconds. rss: in MB."""

    pid: int
    parent: int
    session: int
    cpu: float
    rss: float


def list_process_tree(roots: Iterable[int]) -> list[Process]:
    """Return the given processes, their descendants, and all processes in the sessions that they lead."""
    processes = {process.pid: process for process in _iter_processes()}
    root_pids = set(roots)
    selected = {pid for pid, process in processes.items() if pid in root_pids or process.session in root_pids}
    grown = True
    while grown:
        more = {pid for pid, process in processes.items() if process.parent in selected} - selected
        grown = bool(more)
        selected |= more
    return [processes[pid] for pid in selected]


def read_pids(directory: Path) -> list[int]:
    """Read the process ids from the *.pid files in a directory."""
    words = [path.read_text().split()[:1] for path in sorted(directory.glob("*.pid"))]
    return [int(first) for word in words for first in word if first.isdigit()]


def read_machine_cpu() -> tuple[float, float]:
    """Return the CPU seconds used on the whole machine since boot, and the number of cores."""
    numbers = [int(word) for word in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]]
    return (sum(numbers) - numbers[3] - numbers[4]) / _TICKS, float(os.cpu_count() or 1)


def _iter_processes() -> Iterable[Process]:
    for entry in os.listdir("/proc"):
        if not entry.isdigit():
            continue
        try:
            text = Path("/proc", entry, "stat").read_text()
        except OSError:  # it has ended
            continue
        words = text.rpartition(")")[2].split()
        cpu = (int(words[11]) + int(words[12])) / _TICKS
        yield Process(int(entry), int(words[1]), int(words[3]), cpu, int(words[21]) * _PAGE / 2**20)
