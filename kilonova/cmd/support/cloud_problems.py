"""The problems of a running all-in-one cloud, for `kilonova status`: hosts, failed servers, retries and faults."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

from kilonova.cmd.support import api_clients
from kilonova.cmd.support.admin_session import AdminSession
from kilonova.core.errors import KilonovaError, NotFound
from kilonova.core.humanize import format_list, to_natural_key

_SERVICES: Final = "/os-services?binary=nova-compute"
_SERVER_LIMIT: Final = 100
_ERROR_LIMIT: Final = 3


def list_compute_services(arguments: argparse.Namespace) -> list[dict[str, Any]]:
    """Return the compute services of the selected cloud, sorted by host. Raises the errors of `api_clients.call`."""
    compute = api_clients.create_compute_client(arguments)
    return _sort_by_host(api_clients.call(compute, "GET", _SERVICES)["services"])


def _sort_by_host(services: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(services, key=lambda service: to_natural_key(service["host"]))


def find(path: Path) -> dict[str, Any]:
    """Return the problems of the cloud in a state directory by kind, or under `unknown` why they cannot be read."""
    try:
        cloud = AdminSession(path)
        services = _sort_by_host(cloud.get("compute", f"/v2.1{_SERVICES}")["services"])
        failed = cloud.get("compute", f"/v2.1/servers?all_tenants=1&status=ERROR&limit={_SERVER_LIMIT}")["servers"]
        status = cloud.get("scheduler", "/status")["status"]
        faults = _list_faults(cloud)
    except KilonovaError as error:
        return {"unknown": error.text}
    return {
        "down_hosts": [one["host"] for one in services if one["state"] == "down"],
        "disabled_hosts": {one["host"]: one["disabled_reason"] for one in services if one["status"] == "disabled"},
        "failed_servers": [server["name"] for server in failed],
        "crashed_servers": [row["name"] or row["id"] for row in status.get("crashes", ())],
        "awaited_hosts": [row["name"] for row in status.get("awaited_hosts", ())],
        "retried_errors": sorted({row["error"] for row in status["workflows"] if row["error"]}),
        "faults": [{"id": fault["id"], "description": fault["description"]} for fault in faults],
    }


def _list_faults(cloud: AdminSession) -> list[dict[str, Any]]:
    try:
        return list(cloud.get("lab", "/faults")["faults"])
    except NotFound:  # the cloud has no lab
        return []


def to_rows(problems: dict[str, Any]) -> list[tuple[str, str]]:
    """Return a label and a text for each kind of problem that the cloud has, and for each fault."""
    if "unknown" in problems:
        return [("problems", f"unknown: {problems['unknown']}")]
    disabled = [f"{host} ({reason})" if reason else host for host, reason in problems["disabled_hosts"].items()]
    lists = {"down": problems["down_hosts"], "disabled": disabled, "in ERROR": problems["failed_servers"]}
    lists |= {"crashed": problems["crashed_servers"], "awaited": problems["awaited_hosts"]}
    rows = [(label, format_list(names)) for label, names in lists.items() if names]
    rows += [("retrying", error) for error in problems["retried_errors"][:_ERROR_LIMIT]]
    rows += [(f"fault {fault['id']}", fault["description"]) for fault in problems["faults"]]
    return rows or [("problems", "none")]
