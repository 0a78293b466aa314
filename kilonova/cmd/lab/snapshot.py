"""`kilonova snapshot`: saves and restores the whole state of a running cloud."""

from __future__ import annotations

import argparse
from typing import Any

from kilonova.cmd.support import api_clients, lab_api, table_output
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.core.escaping import to_url_segment


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova snapshot` to its argument parser."""
    add = Subcommands(parser).add
    save = add("save", _save, "save the whole state of the cloud")
    restore = add("restore", _restore, "discard the cloud's current state and restore a snapshot")
    listing = add("list", _list, "list the snapshots")
    delete = add("delete", _delete, "delete a snapshot")
    for child in (save, restore, delete):
        child.add_argument("name", type=api_clients.parse_name, metavar="NAME", help="the name of the snapshot")
        api_clients.add_cloud_options(child)
    save.add_argument("--replace", action="store_true", help="replace an existing snapshot of the same name")
    api_clients.add_options(listing)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen subcommand of `kilonova snapshot`, and return the exit code."""
    arguments.handler(arguments)
    return 0


def _save(arguments: argparse.Namespace) -> None:
    body = {"snapshot": {"name": arguments.name, "replace": arguments.replace}}
    saved = lab_api.call(arguments, "POST", "/snapshots", body)["snapshot"]
    print(f"Saved the snapshot {arguments.name} ({_get_size_mib(saved)} MiB).")


def _restore(arguments: argparse.Namespace) -> None:
    lab_api.call(arguments, "POST", f"{_build_path(arguments)}/restore")
    print(f"The cloud is as it was when the snapshot {arguments.name} was saved.")


def _list(arguments: argparse.Namespace) -> None:
    snapshots = lab_api.call(arguments, "GET", "/snapshots")["snapshots"]
    rows = [(snapshot["name"], snapshot["created_at"], _get_size_mib(snapshot)) for snapshot in snapshots]
    command = f"kilonova snapshot save NAME{api_clients.format_cloud_options(arguments)}"
    empty = f"There are no snapshots. `{command}` saves one."
    table_output.show(("Name", "Created At", "Size MiB"), rows, arguments.format, empty)


def _delete(arguments: argparse.Namespace) -> None:
    lab_api.call(arguments, "DELETE", _build_path(arguments))
    print(f"Deleted the snapshot {arguments.name}.")


def _build_path(arguments: argparse.Namespace) -> str:
    return f"/snapshots/{to_url_segment(arguments.name)}"


def _get_size_mib(snapshot: dict[str, Any]) -> float:
    return round(int(snapshot["size"]) / 2**20, 1)
