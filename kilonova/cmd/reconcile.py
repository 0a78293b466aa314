"""`kilonova reconcile [NAME]`: lists what conductors repair by themselves, or has one of these reconcilers run now.

A difference is repaired only if it lasts for a minute. What is younger is shown with the time that is left.
"""

from __future__ import annotations

import argparse
import json
from typing import Any
from urllib.parse import quote

from kilonova.cmd import scheduler_api, tables


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    parser.add_argument("name", nargs="?", metavar="NAME", help="the reconciler to run (default: list all)")
    parser.add_argument("--dry-run", action="store_true", help="show what it would do, and change nothing")
    scheduler_api.options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the list, or what was found."""
    client = scheduler_api.client(arguments)
    if arguments.name is None:
        rows = scheduler_api.call(client, "GET", "/reconcilers")["reconcilers"]
        shown = [(row["name"], f"{row['interval']:g}", row["purpose"]) for row in rows]
        tables.show(("Name", "Seconds", "Looks for"), shown, arguments.format)
        return 0
    body = {"reconcile": {"dry_run": arguments.dry_run}}
    path = f"/reconcilers/{quote(arguments.name, safe='')}"
    found = scheduler_api.call(client, "POST", path, body)["reconciled"]
    if arguments.format == "json":
        print(json.dumps(found, indent=2))
    else:
        print(*_lines(found, dry_run=arguments.dry_run), sep="\n")
    return 0


def _lines(found: dict[str, Any], *, dry_run: bool) -> list[str]:
    lines = [f"done: {text}" for text in found["done"]]
    for left in found["left"]:
        when = f" in {left['seconds']:.0f} seconds, if the problem persists" if left["seconds"] else ""
        state = f"to do{when}" if dry_run or when else "not done, because it has changed"
        lines.append(f"{state if left['repairable'] else 'needs an operator'}: {left['text']}")
    return lines or ["nothing to do"]
