"""`kilonova status`: prints the status of the cloud in a state directory, or of the cloud that credentials name.

For a state directory, the exit code is 0 if the cloud is ready, even with problems, 3 if it is stopped, 1 otherwise.
With credentials, it is 0 without problems, 4 with problems, and 1 if the API gives no status.
"""

from __future__ import annotations

import argparse
import math
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from kilonova.cmd.support import api_clients, cloud_problems, qemu_guests, state_dir, table_output
from kilonova.cmd.support.cloud_process import CloudProcess, read_state
from kilonova.core import lazy_imports
from kilonova.core.errors import KilonovaError, TryAgain
from kilonova.core.escaping import to_printable

with lazy_imports.postpone():
    from kilonova.cmd.support import deployment_status, pending_findings

_LISTS = ("forwards", "problems")
_EXIT_PROBLEMS = 4
_FINDINGS_TIMEOUT = 20.0  # seconds


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova status` to its argument parser."""
    api_clients.add_cloud_options(parser, "the state directory, unless --deployment is given")
    text = "ask the API: as the administrator of --state-dir or of `kilonova env`, or else with the OS_* variables"
    parser.add_argument("--deployment", action="store_true", help=text)
    table_output.add_format_option(parser)
    text = f"how long the reconcilers may look for findings; 0 skips them (default: {_FINDINGS_TIMEOUT:g})"
    parser.add_argument("--findings-timeout", type=_parse_seconds, metavar="SECONDS", help=text)


def run(arguments: argparse.Namespace) -> int:
    """Print the cloud's status and return the matching exit code."""
    if arguments.deployment or arguments.os_cloud or arguments.region or arguments.findings_timeout is not None:
        return _show_deployment(arguments)
    code = _show_state_dir(arguments)  # whatever the variables say, because scripts rely on that
    if code and arguments.state_dir is None and api_clients.has_cloud_variables():
        print("For the cloud that the OS_* variables name, run: kilonova status --deployment", file=sys.stderr)
    return code


def _parse_seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 <= (seconds := float(text)) < math.inf:
            return seconds
    raise argparse.ArgumentTypeError(f"{text!r} is not a number of seconds from 0")


def _show_deployment(arguments: argparse.Namespace) -> int:
    client = api_clients.create_scheduler_client(arguments)
    try:
        status = api_clients.call(client, "GET", "/status")["status"]
    except TryAgain:
        if causes := _read_failed_checks(client):
            print(to_printable(f"kilonova api is not ready: {causes}."), file=sys.stderr)
        raise
    timeout = _FINDINGS_TIMEOUT if arguments.findings_timeout is None else arguments.findings_timeout
    if not timeout:
        status |= {"findings": None, "findings_error": None}
    elif not status["cells"][0]["conductors"]:  # those of the API database run the reconcilers
        status |= {"findings": [], "findings_error": "No conductor runs them."}
    else:
        status["findings"], status["findings_error"] = pending_findings.collect(client, timeout)
    status |= {"notes": deployment_status.list_notes(status), "problems": deployment_status.list_problems(status)}
    table_output.show_document(status, arguments.format, deployment_status.print_tables)
    return _EXIT_PROBLEMS if status["problems"] else 0


def _read_failed_checks(client: Any) -> str:
    """Return the failed readiness checks of an API that gives no status. Empty if it does not tell them."""
    with suppress(KilonovaError, TypeError, KeyError, AttributeError):  # a proxy may respond in its place
        return deployment_status.format_checks(client.read_readiness()["checks"])
    return ""


def _show_state_dir(arguments: argparse.Namespace) -> int:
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
    table_output.show_document(facts, arguments.format, _print_facts)
    return _get_exit_code(cloud)


def _list_port_forwards(path: Path) -> list[dict[str, Any]]:
    """Return the floating IP ports that the control plane forwards on this machine, with their server names."""
    from kilonova.embedded.network.dataplane import port_forwards_file

    with qemu_guests.open_namespace(path) as rootless:
        forwards = [forward._asdict() for forward in port_forwards_file.read(rootless.directory)]
    names = _get_server_names(path) if forwards else {}
    return [forward | {"name": names.get(forward["server"])} for forward in forwards]


def _get_server_names(path: Path) -> dict[str, str]:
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


def _print_facts(facts: dict[str, Any]) -> None:
    rows = [
        (name.replace("_", " "), value) for name, value in facts.items() if value is not None and name not in _LISTS
    ]
    rows += [("floating IP", _format_port_forward(**forward)) for forward in facts.get("forwards", ())]
    rows += cloud_problems.to_rows(facts["problems"]) if "problems" in facts else []
    print("\n".join(f"{name:<12} {to_printable(str(value))}" for name, value in rows), flush=True)


def _get_exit_code(cloud: CloudProcess) -> int:
    return {"ready": 0, "stopped": 3}.get(cloud.state, 1)
