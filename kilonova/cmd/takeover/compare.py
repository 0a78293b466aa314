"""`kilonova import compare`: compares the responses of Nova's APIs with those of Kilonova's read-only copy."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import table_output
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments, import_nova
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.clients.rest import Transport
    from kilonova.takeover.comparing.api_reader import ApiReader
    from kilonova.takeover.comparing.comparison import Result
    from kilonova.takeover.comparing.differences import Difference

_MAX_GROUPS: Final = 30
_EXAMPLES: Final = 3


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova import compare`."""
    import_nova.add_source_options(parser, needs_target=True)
    add = parser.add_argument
    urls = ("COMPUTE_URL", "METADATA_URL")
    add(
        "--nova",
        nargs=2,
        required=True,
        metavar=urls,
        help="Nova's Compute API, which ends with /v2.1, and its metadata API",
    )
    add(
        "--kilonova",
        nargs=2,
        metavar=urls,
        help="the same for Kilonova; by default this command serves the copy itself",
    )
    text = (
        "accept the differences in the fields that match a glob pattern: of all subjects, or only of those that follow"
        " it, such as a server's id; repeatable"
    )
    add("--accept", action="append", nargs="+", default=[], metavar=("FIELD", "SUBJECT"), help=text)
    add("--workers", type=int, choices=range(1, 65), default=4, metavar="N", help="servers to read at once (default 4)")
    table_output.add_format_option(parser)


def run(arguments: argparse.Namespace) -> int:
    """Compare, and print the differences. Returns 1 if one is unexplained."""
    from kilonova.cmd.takeover import copy_apis
    from kilonova.cmd.takeover.copier import Copier
    from kilonova.takeover import records, target
    from kilonova.takeover.comparing.comparison import Comparison
    from kilonova.takeover.comparing.differences import Acceptance
    from kilonova.wiring.service_users import ServiceUsers

    accepted = [Acceptance(field, subject) for field, *subjects in arguments.accept for subject in subjects or [None]]
    nova, ours = deployments.load(arguments.config_file), deployments.load(arguments.into)
    with deployments.open_copy(ours) as cells, ExitStack() as stack:
        if target.check_api(cells.api):
            raise BadConfiguration(target.NO_COPY)
        if arguments.kilonova:
            copy = _create_reader(arguments.kilonova, ours, ours)
        else:
            copy = _create_reader(copy_apis.URLS, ours, ours, stack.enter_context(copy_apis.serve(ours)))
        comparison = Comparison(
            _create_reader(arguments.nova, ours, nova), copy, accepted, arguments.workers, ProgressPrinter()
        )
        placement_url = ServiceUsers(ours).create_client("placement").url("/")
        set_aside = (records.read_fact(cells.api, records.LAST_REPORT) or {}).get("set_aside", ())
        result = comparison.run(
            cells.api, lambda: Copier(arguments, nova, ours, set_aside=set_aside).copy(cells), placement_url
        )
    _print_result(result, arguments.format)
    return 1 if result.unexplained else 0


def _create_reader(urls: Sequence[str], ours: Any, conf: Any, transports: Sequence[Transport] = ()) -> ApiReader:
    from kilonova.clients.rest import RestClient
    from kilonova.takeover.comparing.api_reader import ApiReader
    from kilonova.wiring.service_users import ServiceUsers

    users = ServiceUsers(ours)
    to_compute, to_metadata = transports or [users.create_transport("keystone")] * 2
    name = "Kilonova API" if conf is ours else "Nova API"
    compute = RestClient(name, urls[0], to_compute, users.get_tokens(), microversion="compute")
    secret = conf.neutron.metadata_proxy_shared_secret
    return ApiReader(compute, urls[1], to_metadata, secret, conf.api.metadata_cache_expiration)


def _print_result(result: Result, form: str) -> None:
    explained = [(field, count, reason) for (field, reason), count in sorted(result.explained.items()) if count]
    unexplained = [(row.subject, row.field, row.show(row.nova), row.show(row.kilonova)) for row in result.unexplained]
    warnings = [
        f"--accept {row.field}{f' {row.subject}' if row.subject else ''} matches no difference."
        for row in result.unused
    ]
    document = {
        "compared": result.compared,
        "explained": [dict(zip(("field", "count", "reason"), row, strict=True)) for row in explained],
        "unexplained": [dict(zip(("subject", "field", "nova", "kilonova"), row, strict=True)) for row in unexplained],
        "warnings": warnings,
    }
    table_output.show_document(document, form, lambda _: _print_text(result, warnings))


def _print_text(result: Result, warnings: list[str]) -> None:
    from kilonova.takeover.comparing.differences import generalize

    print(f"Compared: {', '.join(format_count(count, kind) for kind, count in sorted(result.compared.items()))}.")
    explained: Counter[tuple[str, str]] = Counter()
    for (field, reason), count in result.explained.items():
        explained[generalize(field), reason] += count
    if rows := [(field, count, reason) for (field, reason), count in sorted(explained.items()) if count]:
        table_output.show(("Field", "Differences", "Explanation"), rows)
    groups: dict[str, list[Difference]] = {}
    for row in result.unexplained:
        groups.setdefault(generalize(row.field), []).append(row)
    examples = [
        (field, len(found) if row is found[0] else "", row.subject, row.show(row.nova), row.show(row.kilonova))
        for field, found in sorted(groups.items(), key=lambda group: (-len(group[1]), group[0]))[:_MAX_GROUPS]
        for row in found[:_EXAMPLES]
    ]
    if examples:
        table_output.show(("Field", "Differences", "Subject", "Nova", "Kilonova"), examples)
    for warning in warnings:
        print(f"Warning: {warning}")
    more = f" {len(examples)} are shown; -f json has all." if len(examples) < len(result.unexplained) else ""
    print(f"Unexplained differences: {len(result.unexplained)}.{more}")
