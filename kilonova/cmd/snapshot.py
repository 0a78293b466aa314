"""`kilonova snapshot`: saves the whole state of a running cloud, and returns to it."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from kilonova.cmd import lab_api, scheduler_api, tables

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    actions = parser.add_subparsers(metavar="ACTION", required=True)
    parsers = {}
    for name, action, text in (
        ("save", _save, "save the whole state of the cloud"),
        ("restore", _restore, "discard the present state and return to a saved one"),
        ("list", _list, "list the snapshots"),
        ("delete", _delete, "delete a snapshot"),
    ):
        parsers[name] = child = actions.add_parser(name, help=text, description=f"{text.capitalize()}.")
        child.set_defaults(action=action)
        scheduler_api.cloud_options(child)
    for name in ("save", "restore", "delete"):
        parsers[name].add_argument("name", metavar="NAME", help="the name of the snapshot")
    parsers["save"].add_argument("--replace", action="store_true", help="replace a snapshot that has this name")
    tables.options(parsers["list"])


def run(arguments: argparse.Namespace) -> int:
    """Run the subcommand."""
    arguments.action(lab_api.client(arguments), arguments)
    return 0


def _save(api: RestClient, arguments: argparse.Namespace) -> None:
    body = {"snapshot": {"name": arguments.name, "replace": arguments.replace}}
    saved = lab_api.call(api, "POST", "/snapshots", body)["snapshot"]
    print(f"Saved the snapshot {arguments.name} ({_mebibytes(saved)} MiB).")


def _restore(api: RestClient, arguments: argparse.Namespace) -> None:
    lab_api.call(api, "POST", f"{_path(arguments)}/restore")
    print(f"The cloud is as it was when the snapshot {arguments.name} was saved.")


def _list(api: RestClient, arguments: argparse.Namespace) -> None:
    found = lab_api.call(api, "GET", "/snapshots")["snapshots"]
    if found or arguments.format == "json":
        rows = [(one["name"], one["created_at"], _mebibytes(one)) for one in found]
        tables.show(("Name", "Created At", "Size MiB"), rows, arguments.format)
    else:
        print("There are no snapshots. `kilonova snapshot save NAME` saves one.")


def _delete(api: RestClient, arguments: argparse.Namespace) -> None:
    lab_api.call(api, "DELETE", _path(arguments))
    print(f"Deleted the snapshot {arguments.name}.")


def _path(arguments: argparse.Namespace) -> str:
    return f"/snapshots/{quote(arguments.name, safe='')}"


def _mebibytes(snapshot: dict[str, Any]) -> float:
    return round(int(snapshot["size"]) / 2**20, 1)
