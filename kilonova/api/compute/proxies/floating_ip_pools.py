"""/os-floating-ip-pools, until 2.35: the external networks from which floating IPs are allocated."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import floating_ips
from kilonova.http.operation import Op


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the pools of floating IPs."""
    return {"floating_ip_pools": [{"name": name} for name in floating_ips.list_pools(req.api, req.ctx)]}


OPS: Final = (Op("GET", "/os-floating-ip-pools", index, policy="os_compute_api:os-floating-ip-pools", until="2.35"),)
