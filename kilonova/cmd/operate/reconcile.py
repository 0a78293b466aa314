"""`kilonova reconcile [NAME]`: lists what conductors repair by themselves, or has one of these reconcilers run now.

A difference is repaired only if it lasts for a minute. What is younger is shown with the time that is left.
`--pending` lists the findings that wait for an operator, and `--apply` repairs them.
"""

from __future__ import annotations

import argparse
import json
import sys
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from kilonova.cmd.support import scheduler_api, tables
from kilonova.core.errors import Invalid, KilonovaError

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient


class ReconcileUsageInvalid(Invalid):
    """The options of the command do not go together."""

    code, message = "reconcile_usage_invalid", "{option} needs {needed}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    parser.add_argument("name", nargs="?", metavar="NAME", help="the reconciler to run (default: list all)")
    parser.add_argument("--dry-run", action="store_true", help="show what it would do, and change nothing")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--pending", action="store_true", help="list the findings that wait for an operator, and change nothing")
    add("--apply", nargs="+", action="extend", metavar="ID", help="apply the repairs of these findings of NAME")
    add("--apply-all", action="store_true", help="apply all repairs of NAME that wait for an operator")
    text = "with --apply-all: ignore [reconcilers] max_affected_servers"
    parser.add_argument("--no-limit", action="store_true", help=text)
    scheduler_api.options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the list, or what was found. Raises ReconcileUsageInvalid."""
    if arguments.no_limit and not arguments.apply_all:
        raise ReconcileUsageInvalid(option="--no-limit", needed="--apply-all")
    if arguments.name is None and not arguments.pending:
        for option in ("apply", "apply_all", "dry_run"):
            if getattr(arguments, option):
                raise ReconcileUsageInvalid(
                    option=f"--{option.replace('_', '-')}", needed="a reconciler's name before it"
                )
    client = scheduler_api.client(arguments)
    if arguments.pending:
        return _show_pending(client, arguments.name, arguments.format)
    if arguments.name is None:
        shown = [(row["name"], f"{row['interval']:g}", row["purpose"]) for row in _list(client)]
        tables.show(("Name", "Seconds", "Looks for"), shown, arguments.format)
        return 0
    choices = {name: value for name in ("apply", "apply_all", "no_limit") if (value := getattr(arguments, name))}
    found = _reconcile(client, arguments.name, dry_run=arguments.dry_run, **choices)
    if arguments.format == "json":
        print(json.dumps(found, indent=2))
    else:
        print(*_lines(found, dry_run=arguments.dry_run, apply_all=arguments.apply_all), sep="\n")
    unapplied = found["left"] if arguments.apply else arguments.apply_all and any(map(_is_too_new, found["left"]))
    return 1 if unapplied and not arguments.dry_run else 0


def _is_too_new(left: dict[str, Any]) -> bool:
    """Whether --apply-all leaves a finding out, because the conductor's own runs have not found it for a minute."""
    return bool(left.get("reason") and left["repairable"] and left["seconds"])


def _list(client: RestClient) -> list[dict[str, Any]]:
    return list(scheduler_api.call(client, "GET", "/reconcilers")["reconcilers"])


def _reconcile(client: RestClient, name: str, **body: Any) -> dict[str, Any]:
    from kilonova.clients.rest import RemoteConflict, RemoteNotFound

    try:
        found = scheduler_api.call(client, "POST", f"/reconcilers/{quote(name, safe='')}", {"reconcile": body})
    except (RemoteNotFound, RemoteConflict) as error:  # their text names the scheduler, whose API only passes them on
        raise type(error)(error.details["reason"]) from error
    return dict(found["reconciled"])


def _show_pending(client: RestClient, name: str | None, form: str) -> int:
    """Print the findings that wait for an operator. Returns 1 if a reconciler could not finish."""
    rows, failed = [], False
    for one in [name] if name else [row["name"] for row in _list(client)]:
        try:
            left = _reconcile(client, one, dry_run=True)["left"]
        except KilonovaError as error:
            print(f"kilonova: reconciler {one}: {error.text}", file=sys.stderr)
            failed = True
            continue
        rows += [(one, row["id"], row["reason"], row["text"]) for row in left if row.get("reason")]
    if rows or not failed:
        tables.show(("Reconciler", "ID", "Reason", "Finding"), rows, form)
    return int(failed)


def _lines(found: dict[str, Any], *, dry_run: bool, apply_all: bool) -> list[str]:
    lines = [f"done: {text}" for text in found["done"]]
    for left in found["left"]:
        if apply_all and _is_too_new(left):
            advice = f"try again in {left['seconds']:.0f} seconds or later, or use --apply {left['id']}"
            lines.append(f"not applied, because it is too new ({advice}): {left['text']}")
            continue
        if left.get("reason") or not left["repairable"]:
            which = f" [{left['id']}, {left['reason']}]" if left.get("reason") else ""
            lines.append(f"needs an operator: {left['text']}{which}")
            continue
        when = f" in {left['seconds']:.0f} seconds, if the problem persists" if left["seconds"] else ""
        state = f"to do{when}" if dry_run or when else "not done, because it has changed"
        lines.append(f"{state}: {left['text']}")
    return lines or ["nothing to do"]
