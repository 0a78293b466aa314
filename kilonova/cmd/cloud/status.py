"""`kilonova status`: prints the state, the URL and the problems of the cloud in a state directory.

Exit code 0 if the cloud is ready, even with problems, 3 if it is stopped, 1 otherwise.
"""

from __future__ import annotations

import argparse
import json
from pathlib import Path
from typing import Any

from kilonova.cmd.support import cloud_problems, qemu_guests, state_dir
from kilonova.cmd.support.cloud_process import CloudProcess, read_state
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

_LISTS = ("forwards", "problems")


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova status` to its argument parser."""
    state_dir.configure(parser)
    parser.add_argument(
        "-f", "--format", choices=("table", "json"), default="table", help="output format (default: table)"
    )


def run(arguments: argparse.Namespace) -> int:
    """Print the cloud's state and return the matching exit code."""
    path = state_dir.get_path(arguments)
    cloud = read_state(path)
    facts = {
        "state": cloud.state,
        "url": cloud.url,
        "pid": cloud.pid,
        "hosts": cloud.hosts,
        **{name: value for name, value in cloud.health.items() if name not in ("status", "hosts")},
        "state_dir": str(path),
    }
    if cloud.state == "ready":
        facts["problems"] = cloud_problems.find(path)
    if qemu_guests.are_enabled(path):
        facts |= {
            "guests": qemu_guests.count_running(path),
            "forwards": _list_port_forwards(path) if cloud.state == "ready" else [],
        }
    print(json.dumps(facts, indent=2) if arguments.format == "json" else _format_table(facts), flush=True)
    return _get_exit_code(cloud)


def _list_port_forwards(path: Path) -> list[dict[str, Any]]:
    """Return the floating IP ports that the control plane forwards on this machine, with their server names."""
    from kilonova.embedded.network.dataplane import port_forwards_file

    with qemu_guests.open_namespace(path) as rootless:
        forwards = [forward._asdict() for forward in port_forwards_file.read(rootless.directory)]
    names = _get_server_names(path) if forwards else {}
    return [forward | {"name": names.get(forward["server"])} for forward in forwards]


def _get_server_names(path: Path) -> dict[str, str]:
    from kilonova.cmd.support import api_clients

    try:
        compute = api_clients.create_compute_client(argparse.Namespace(state_dir=path, os_cloud=None, region=None))
        return {server["id"]: server["name"] for server in compute.call("GET", "/servers?all_tenants=1")["servers"]}
    except KilonovaError:  # fall back to server ids
        return {}


def _format_port_forward(address: str, port: int, server: str, name: str | None, host_port: int | None) -> str:
    if host_port is None:
        return (
            f"{address}:{port} leads to server {name or server} only with `kilonova inside`: it cannot be opened here"
        )
    return f"{address}:{host_port} leads to port {port} of server {name or server}"


def _format_table(facts: dict[str, Any]) -> str:
    rows = [
        (name.replace("_", " "), value) for name, value in facts.items() if value is not None and name not in _LISTS
    ]
    rows += [("floating IP", _format_port_forward(**forward)) for forward in facts.get("forwards", ())]
    rows += cloud_problems.to_rows(facts["problems"]) if "problems" in facts else []
    return "\n".join(f"{name:<12} {to_printable(str(value))}" for name, value in rows)


def _get_exit_code(cloud: CloudProcess) -> int:
    return {"ready": 0, "stopped": 3}.get(cloud.state, 1)
