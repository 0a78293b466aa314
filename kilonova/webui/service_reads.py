"""Reads from the identity, network, volume and image services on behalf of a browser, with the user's own token.

These services may have other origins, which the web UI must not call. Only the reads in the table are forwarded.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.clients.rest import format_query, quote_segment, to_exception
from kilonova.core.errors import TryAgain
from kilonova.webui import sign_in
from kilonova.webui.session_cookie import SessionEnded
from kilonova.webui.sign_in import WebUiContext

READS: Final = {
    "own-projects": ("keystone", "/auth/projects"),
    "projects": ("keystone", "/projects"),
    "users": ("keystone", "/users"),
    "networks": ("neutron", "/v2.0/networks"),
    "subnets": ("neutron", "/v2.0/subnets"),
    "routers": ("neutron", "/v2.0/routers"),
    "ports": ("neutron", "/v2.0/ports"),
    "floating-ips": ("neutron", "/v2.0/floatingips"),
    "security-groups": ("neutron", "/v2.0/security-groups"),
    "network-quota": ("neutron", "/v2.0/quotas/{project}/details"),
    "volumes": ("cinder", "/{project}/volumes/detail"),
    "volume-quota": ("cinder", "/{project}/os-quota-sets/{project}"),
    "images": ("glance", "/v2/images"),
}
"""By name: the option group of the service, and the path."""
PARAMETERS: Final = ("limit", "project_id", "all_tenants", "usage")


def read(page: WebUiContext, client: str, token: str, project: str, name: str, query: Mapping[str, Any]) -> bytes:
    """Return the service's response to one of READS. Raises SessionEnded, TryAgain, or the service's error."""
    group, template = READS[name]
    path = template.format(project=quote_segment(project)) + format_query(query)
    if not page.read_slots.acquire(blocking=False):
        raise TryAgain
    try:
        rest = page.connect(group).with_token(token)
        if group == "keystone" and not rest.url("").endswith("/v3"):
            path = f"/v3{path}"
        response = rest.request("GET", path, headers=sign_in.build_headers(client))
    finally:
        page.read_slots.release()
    if response.status == 401:
        raise SessionEnded
    if response.status != 200:
        raise to_exception(rest.service, response)
    return response.body
