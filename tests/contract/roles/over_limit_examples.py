"""Requests that exceed a quota or limit, for the table of quotas.

Quotas that administrators set are tested with a limit of zero, so that the ordinary request exceeds it. Other limits
are tested with a list of the maximum length and one that is one longer, or by adding an item to a resource that is
already full (`FULL`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from tests.contract.roles.compute_examples import LONE_SERVER

_FILE = {"path": "/a", "contents": "YQ=="}

_ROUTE = {"destination": "10.5.0.0/16", "nexthop": "10.9.0.2"}
_OWN = "/v3/<own project>"

BODIES: Mapping[str, Any] = {
    "compute POST /servers (server_group_members)": {"server": LONE_SERVER, "os:scheduler_hints": {"group": "<group>"}},
    "compute POST /servers (metadata_items)": {"server": LONE_SERVER | {"metadata": {"a": "b"}}},
    "network POST /v2.0/ports (fixed_ips)": {"port": {"network_id": "<addressed network>"}},
    "network PUT /v2.0/routers/{id} (router_route)": {"router": {"routes": [_ROUTE]}},
    "network PUT /v2.0/routers/{id}/add_extraroutes (router_route)": {"router": {"routes": [_ROUTE]}},
    "volume POST /v3/volumes/{id}/action os-extend (gigabytes)": {"new_size": "<new number>"},
    "volume PUT /v3/volumes/{id}/metadata/{key} (metadata)": {"meta": {"more": "x"}},
    "volume PUT /v3/snapshots/{id}/metadata/{key} (metadata)": {"meta": {"more": "x"}},
} | {
    f"compute POST /servers (injected_file{what})": {"server": LONE_SERVER | {"personality": [_FILE]}}
    for what in ("s", "_content_bytes", "_path_bytes")
}
"""Where the plain request has not what is bounded."""
OLD_VERSIONS = dict.fromkeys((name for name in BODIES if "injected" in name), "compute 2.56")

PATHS: Mapping[str, str] = {
    "compute PUT /servers/{server_id}/tags/{id} (tags)": "/servers/<tagged server>/tags/more",
    "network PUT /v2.0/ports/{id} (fixed_ips)": "/v2.0/ports/<addressed port>",
    "volume POST /v3/volumes/{id}/action os-extend (gigabytes)": f"{_OWN}/volumes/<volume>/action",
    "volume PUT /v3/volumes/{id}/metadata/{key} (metadata)": f"{_OWN}/volumes/<full volume>/metadata/more",
    "volume PUT /v3/snapshots/{id}/metadata/{key} (metadata)": f"{_OWN}/snapshots/<full snapshot>/metadata/more",
} | {
    f"volume {method} /v3/{kind}s/{{id}}{end} (metadata)": f"{_OWN}/{kind}s/<lone {kind}>{end}"
    for kind in ("volume", "snapshot")
    for method, end in (("PUT", ""), ("POST", "/metadata"), ("PUT", "/metadata"))
    if end or kind == "volume"
}
"""Things that hold what the others do not."""
FULL = frozenset(name for name, path in PATHS.items() if path.endswith("/more"))


def labels(number: int) -> dict[str, str]:
    return {f"k{n}": "v" for n in range(number)}


def _each(make: Callable[[int], Any]) -> Callable[[int], list[Any]]:
    return lambda number: [make(n) for n in range(number)]


LISTS: Mapping[str, Callable[[int], Any]] = {
    "tags": _each(lambda n: f"t{n}"),
    "dns_nameservers": _each(lambda n: f"10.1.0.{n}"),
    "host_routes": _each(lambda n: {"destination": f"10.{n}.0.0/16", "nexthop": "10.9.0.2"}),
    "allocation_pools": _each(lambda n: {"start": f"10.9.0.{2 * n + 2}", "end": f"10.9.0.{2 * n + 2}"}),
    "allowed_address_pairs": _each(lambda n: {"ip_address": f"10.1.0.{n}"}),
    "fixed_ips": _each(lambda n: {"ip_address": f"10.9.0.{n + 10}"}),
    "extra_dhcp_opts": _each(lambda n: {"opt_name": f"o{n}", "opt_value": "v"}),
    "prefixes": _each(lambda n: f"10.{2 * n}.0.0/16"),
    "addresses": _each(lambda n: f"10.{n // 256}.{n % 256}.0/24"),
    "metadata": labels,
}
"""By bound: what a request sends of it, so many."""
