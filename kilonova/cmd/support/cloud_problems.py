"""The problems of a running all-in-one cloud, for `kilonova status`: hosts, failed servers, retries and faults."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

from kilonova.cmd.support import api_clients, lab_api
from kilonova.core.errors import KilonovaError
from kilonova.core.humanize import format_list, to_natural_key

_SERVER_LIMIT: Final = 100
_ERROR_LIMIT: Final = 3


def list_compute_services(arguments: argparse.Namespace) -> list[dict[str, Any]]:
    """Return the compute services of the selected cloud, sorted by host. Raises the errors of `api_clients.call`."""
    compute = api_clients.create_compute_client(arguments)
    services = api_clients.call(compute, "GET", "/os-services?binary=nova-compute")["services"]
    return sorted(services, key=lambda service: to_natural_key(service["host"]))


def find(path: Path) -> dict[str, Any]:
    """Return the problems of the cloud in a state directory by kind, or under `unknown` why they cannot be read."""
    arguments = argparse.Namespace(state_dir=path, os_cloud=None, region=None)
    try:
        services = list_compute_services(arguments)
        query = f"/servers?all_tenants=1&status=ERROR&limit={_SERVER_LIMIT}"
        failed = api_clients.call(api_clients.create_compute_client(arguments), "GET", query)["servers"]
        status = api_clients.call(api_clients.create_scheduler_client(arguments), "GET", "/status")["status"]
        faults = _list_faults(arguments)
    except KilonovaError as error:
        return {"unknown": error.text}
    return {
        "down_hosts": [one["host"] for one in services if one["state"] == "down"],
        "disabled_hosts": {one["host"]: one["disabled_reason"] for one in services if one["status"] == "disabled"},
        "failed_servers": [server["name"] for server in failed],
        "retried_errors": sorted({row["error"] for row in status["workflows"] if row["error"]}),
        "faults": [{"id": fault["id"], "description": fault["description"]} for fault in faults],
    }


def _list_faults(arguments: argparse.Namespace) -> list[dict[str, Any]]:
    try:
        return list(lab_api.call(arguments, "GET", "/faults")["faults"])
    except lab_api.LabNotFound:
        return []


def to_rows(problems: dict[str, Any]) -> list[tuple[str, str]]:
    """Return a label and a text for each kind of problem that the cloud has, and for each fault."""
    if "unknown" in problems:
        return [("problems", f"unknown: {problems['unknown']}")]
    disabled = [f"{host} ({reason})" if reason else host for host, reason in problems["disabled_hosts"].items()]
    lists = {"down": problems["down_hosts"], "disabled": disabled, "in ERROR": problems["failed_servers"]}
    rows = [(label, format_list(names)) for label, names in lists.items() if names]
    rows += [("retrying", error) for error in problems["retried_errors"][:_ERROR_LIMIT]]
    rows += [(f"fault {fault['id']}", fault["description"]) for fault in problems["faults"]]
    return rows or [("problems", "none")]
