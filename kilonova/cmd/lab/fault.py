"""`kilonova fault add|list|remove|clear`: injects faults into a running cloud."""

from __future__ import annotations

import argparse
from typing import Final

from kilonova.cmd.support import api_clients, lab_api, table_output
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.core.escaping import to_url_segment
from kilonova.lab.faults.kinds import KINDS, FaultKind

_TYPES: Final = {"string": str, "integer": int, "number": float}


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova fault` to its argument parser."""
    add = Subcommands(parser).add
    kinds = add("add", _add, "inject a fault").add_subparsers(dest="kind", metavar="KIND", required=True)
    for kind in KINDS.values():
        _configure_kind(kinds.add_parser(kind.name, help=kind.summary, description=kind.summary), kind)
    api_clients.add_options(add("list", _list, "list the active faults"))
    remove = add("remove", _remove, "remove a fault; operations that it delays continue immediately")
    remove.add_argument("id", type=int, metavar="ID", help="id of the fault, as shown by `kilonova fault list`")
    api_clients.add_cloud_options(remove)
    api_clients.add_cloud_options(add("clear", _clear, "remove all faults"))


def _configure_kind(parser: argparse.ArgumentParser, kind: FaultKind) -> None:
    """Add one option for each parameter of a kind of fault."""
    for row in kind.parameters:
        notes = ["one of %(choices)s"] if row.choices else []
        notes += [] if row.default is None else [f"default: {row.default}"]
        parser.add_argument(
            f"--{row.name.replace('_', '-')}",
            type=_TYPES[row.type],
            required=row.required,
            choices=row.choices,
            metavar=row.name.upper(),
            help=f"{row.help} ({'; '.join(notes)})" if notes else row.help,
        )
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen subcommand of `kilonova fault`, and return the exit code."""
    arguments.handler(arguments)
    return 0


def _add(arguments: argparse.Namespace) -> None:
    names = ("kind", *(row.name for row in KINDS[arguments.kind].parameters))
    parameters = {name: value for name in names if (value := getattr(arguments, name)) is not None}
    fault = lab_api.call(arguments, "POST", "/faults", {"fault": parameters})["fault"]
    if times := parameters.get("times"):
        duration = "It happens once." if times == 1 else f"It happens the next {times} times."
    else:
        command = f"kilonova fault remove {fault['id']}{api_clients.format_cloud_options(arguments)}"
        duration = f"It lasts until you remove it with `{command}`."
    text = f"Fault {fault['id']}: {fault['description']}\n{duration}"
    table_output.show_document(fault, arguments.format, lambda _: print(text))


def _list(arguments: argparse.Namespace) -> None:
    faults = lab_api.call(arguments, "GET", "/faults")["faults"]
    columns = ("ID", "Fault", "Hits", "Left")
    rows = [(fault["id"], fault["description"], fault["hits"], fault["remaining"]) for fault in faults]
    empty = "No fault is set. `kilonova fault add --help` lists the kinds."
    table_output.show_document(faults, arguments.format, lambda _: table_output.show(columns, rows, empty=empty))


def _remove(arguments: argparse.Namespace) -> None:
    lab_api.call(arguments, "DELETE", f"/faults/{to_url_segment(arguments.id)}")
    print(f"Removed fault {arguments.id}.")


def _clear(arguments: argparse.Namespace) -> None:
    lab_api.call(arguments, "DELETE", "/faults")
    print("Removed all faults.")
