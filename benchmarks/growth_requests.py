"""The API requests of `benchmarks.growth`, whose cost must not depend on the size of the cloud."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from benchmarks.cloud import TIMEOUT, run_concurrently
from benchmarks.target import Api, RequestFailed, Target

CLIENTS = 8
PROBE = "probe"
"""Name and tag of the one server that filters find."""


@dataclass(frozen=True, slots=True)
class RequestParameters:
    """A benchmark cloud, and the values that fill the placeholders in the paths of `READS`.

    page: the number of servers on a large page, which is the same in clouds of every size.
    """

    target: Target
    page: int
    server: str
    address: str
    host: str
    marker: str


# name: (type of service, path)
READS: dict[str, tuple[str, str]] = {
    "show": ("compute", "/servers/{server}"),
    "detail, large page": ("compute", "/servers/detail?limit={page}"),
    "detail, 20, all_tenants": ("compute", "/servers/detail?limit=20&all_tenants=1"),
    "late page": ("compute", "/servers/detail?limit=20&marker={marker}"),
    "sort by name, 20": ("compute", "/servers/detail?limit=20&sort_key=display_name"),
    "name, one hit": ("compute", "/servers/detail?name=^probe$"),
    "status=ERROR, none": ("compute", "/servers/detail?status=ERROR"),
    "changes-since, none": ("compute", "/servers/detail?changes-since=2100-01-01T00:00:00Z"),
    "ip, one hit": ("compute", "/servers/detail?ip=^{address}$"),
    "ip, none": ("compute", "/servers/detail?ip=^127.1.2.3$"),
    "host, 20": ("compute", "/servers/detail?limit=20&all_tenants=1&host={host}"),
    "flavor, 20": ("compute", "/servers/detail?limit=20&flavor={flavor}"),
    "flavor, none": ("compute", "/servers/detail?flavor=1"),
    "image, 20": ("compute", "/servers/detail?limit=20&image={image}"),
    "image, none": ("compute", "/servers/detail?image={server}"),
    "user, none": ("compute", "/servers/detail?all_tenants=1&user_id=nobody"),
    "tags, 20": ("compute", "/servers/detail?limit=20&tags=grown"),
    "tags, one hit": ("compute", "/servers/detail?tags=probe"),
    "limits": ("compute", "/limits"),
    "quota in detail": ("compute", "/os-quota-sets/{project}/detail"),
    "actions": ("compute", "/servers/{server}/os-instance-actions"),
    "keypairs": ("compute", "/os-keypairs"),
    "server groups": ("compute", "/os-server-groups"),
    "hypervisors, 20": ("compute", "/os-hypervisors/detail?limit=20"),
    "services": ("compute", "/os-services"),
    "ports of a server": ("network", "/v2.0/ports?device_id={server}"),
    "ports, 20": ("network", "/v2.0/ports?limit=20"),
    "images": ("image", "/v2/images"),
    "volumes": ("block-storage", "/volumes/detail"),
    "allocations": ("placement", "/allocations/{server}"),
    "usages": ("placement", "/usages?project_id={project}"),
}


def build_request(name: str, subject: RequestParameters) -> tuple[Api, str]:
    """Return a connection to the service of the request `name` in READS, and its path with the values filled in."""
    service, path = READS[name]
    target = subject.target
    names = {"flavor": target.flavor, "image": target.image, "project": target.project}
    names |= {key: str(getattr(subject, key)) for key in ("page", "server", "address", "host", "marker")}
    version = "placement 1.39" if service == "placement" else Api("").version
    return Api(target.urls[service], target.token, version), path.format_map(names)


def create(target: Target, name: str, count: int, tag: str) -> list[str]:
    """Create `count` servers with a port each from eight clients, wait until all are ACTIVE, and return their ids.

    name: a format string for a server's number.
    """

    def work(number: int) -> list[str]:
        api, server_ids = target.compute(), []
        for index in range(number, count, CLIENTS):
            server: dict[str, Any] = {"name": name.format(index), "networks": "auto", "tags": [tag]}
            server |= {"flavorRef": target.flavor, "imageRef": target.image}
            server_ids.append(str(api.call("POST", "/servers", {"server": server})["server"]["id"]))
        for server_id in server_ids:
            _wait_until(partial(_is_active, api, server_id))
        return server_ids

    return run_concurrently(min(CLIENTS, count), work)


def delete(target: Target, servers: list[str]) -> None:
    """Delete the servers, from eight clients, until all are gone."""

    def work(number: int) -> list[str]:
        api, share = target.compute(), servers[number::CLIENTS]
        for server in share:
            api.call("DELETE", f"/servers/{server}")
        for server in share:
            _wait_until(partial(_is_gone, api, server))
        return share

    run_concurrently(min(CLIENTS, len(servers)), work)


def _is_active(api: Api, server: str) -> bool:
    detail = api.call("GET", f"/servers/{server}")["server"]
    if detail["status"] == "ERROR":
        raise RequestFailed(f"server {server} is in ERROR: {detail.get('fault')}")
    return bool(detail["status"] == "ACTIVE")


def _is_gone(api: Api, server: str) -> bool:
    return api.send("GET", f"/servers/{server}")[0] == 404


def _wait_until(condition: Callable[[], bool]) -> None:
    """Poll a condition every 50 ms, so that polling adds little load. Raises TimeoutError after five minutes."""
    end = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError("the servers are not as they should be")
        time.sleep(0.05)
