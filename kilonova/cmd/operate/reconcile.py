"""`kilonova reconcile [NAME]`: lists the conductors' automatic repairs (reconcilers), or runs one now.

An inconsistency is repaired only after it has lasted for a minute; newer ones are shown with the remaining time.
`--pending` lists the findings that wait for an operator, and `--apply` repairs them.
"""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import api_clients, table_output
from kilonova.core.errors import Invalid, KilonovaError
from kilonova.core.escaping import to_printable_document, to_url_segment

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient


class ReconcileUsageInvalid(Invalid):
    """An option of `kilonova reconcile` was given without another argument that it requires."""

    code, message = "reconcile_usage_invalid", "{option} needs {needed}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova reconcile` to its argument parser."""
    parser.add_argument(
        "name", type=api_clients.parse_name, nargs="?", metavar="NAME", help="the reconciler to run (default: list all)"
    )
    parser.add_argument("--dry-run", action="store_true", help="show what the reconciler would do; change nothing")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--pending", action="store_true", help="list the findings that wait for an operator, and change nothing")
    add(
        "--apply",
        nargs="+",
        action="extend",
        metavar="ID",
        help="repair the findings with these ids, of the reconciler NAME",
    )
    add("--apply-all", action="store_true", help="apply all repairs of the reconciler NAME that wait for an operator")
    text = "with --apply-all: ignore [reconcilers] max_affected_servers"
    parser.add_argument("--no-limit", action="store_true", help=text)
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """List the reconcilers, or run one and print its findings. Raises ReconcileUsageInvalid."""
    if arguments.no_limit and not arguments.apply_all:
        raise ReconcileUsageInvalid(option="--no-limit", needed="--apply-all")
    if arguments.name is None and not arguments.pending:
        for option in ("apply", "apply_all", "dry_run"):
            if getattr(arguments, option):
                raise ReconcileUsageInvalid(
                    option=f"--{option.replace('_', '-')}", needed="a reconciler's name before it"
                )
    client = api_clients.create_scheduler_client(arguments)
    if arguments.pending:
        return _show_pending(client, arguments.name, arguments.format)
    if arguments.name is None:
        shown = [(row["name"], f"{row['interval']:g}", row["purpose"]) for row in _list_reconcilers(client)]
        table_output.show(("Name", "Seconds", "Looks for"), shown, arguments.format)
        return 0
    choices = {name: value for name in ("apply", "apply_all", "no_limit") if (value := getattr(arguments, name))}
    result = _reconcile(client, arguments.name, dry_run=arguments.dry_run, **choices)
    lines = _format_result(to_printable_document(result), dry_run=arguments.dry_run, apply_all=arguments.apply_all)
    table_output.show_document(result, arguments.format, lambda _: print(*lines, sep="\n"))
    unapplied = result["left"] if arguments.apply else arguments.apply_all and any(map(_is_too_new, result["left"]))
    return 1 if unapplied and not arguments.dry_run else 0


def _is_too_new(finding: dict[str, Any]) -> bool:
    """Return whether an inconsistency was first seen less than a minute ago, so that --apply-all skips it."""
    return bool(finding.get("reason") and finding["repairable"] and finding["seconds"])


def _list_reconcilers(client: RestClient) -> list[dict[str, Any]]:
    return list(api_clients.call(client, "GET", "/reconcilers")["reconcilers"])


def _reconcile(client: RestClient, name: str, **body: Any) -> dict[str, Any]:
    from kilonova.clients.rest import RemoteConflict, RemoteNotFound

    try:
        result = api_clients.call(client, "POST", f"/reconcilers/{to_url_segment(name)}", {"reconcile": body})
    except (RemoteNotFound, RemoteConflict) as error:  # drop the scheduler's name: its API only relays the error
        raise type(error)(error.details["reason"]) from error
    return dict(result["reconciled"])


def _show_pending(client: RestClient, name: str | None, form: str) -> int:
    """Print the repairs that await an operator's approval. Returns 1 if a reconciler could not finish."""
    rows, failed = [], False
    for reconciler in [name] if name else [row["name"] for row in _list_reconcilers(client)]:
        try:
            unrepaired = _reconcile(client, reconciler, dry_run=True)["left"]
        except KilonovaError as error:
            print(f"kilonova: reconciler {reconciler}: {error.text}", file=sys.stderr)
            failed = True
            continue
        rows += [(reconciler, row["id"], row["reason"], row["text"]) for row in unrepaired if row.get("reason")]
    if rows or not failed:
        table_output.show(("Reconciler", "ID", "Reason", "Finding"), rows, form)
    return int(failed)


def _format_result(result: dict[str, Any], *, dry_run: bool, apply_all: bool) -> list[str]:
    lines = [f"done: {text}" for text in result["done"]]
    for finding in result["left"]:
        if apply_all and _is_too_new(finding):
            advice = f"try again in {finding['seconds']:.0f} seconds or later, or use --apply {finding['id']}"
            lines.append(f"not applied, because it is too new ({advice}): {finding['text']}")
            continue
        if finding.get("reason") or not finding["repairable"]:
            which = f" [{finding['id']}, {finding['reason']}]" if finding.get("reason") else ""
            lines.append(f"needs an operator: {finding['text']}{which}")
            continue
        when = f" in {finding['seconds']:.0f} seconds, if the problem persists" if finding["seconds"] else ""
        state = f"to do{when}" if dry_run or when else "not done, because it has changed"
        lines.append(f"{state}: {finding['text']}")
    return lines or ["nothing to do"]
