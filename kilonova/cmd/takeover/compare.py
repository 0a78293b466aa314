"""`kilonova import compare`: compares the responses of Nova's APIs with those of Kilonova's read-only copy."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import table_output
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.takeover import deployments, import_nova
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.takeover.api_reader import ApiReader
    from kilonova.takeover.comparison import Result

_MAX_SHOWN: Final = 200


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova import compare`."""
    import_nova.add_source_options(parser, needs_target=True)
    add = parser.add_argument
    for name in ("Nova", "Kilonova"):
        text = f"{name}'s Compute API, which ends with /v2.1, and its metadata API"
        add(f"--{name.lower()}", nargs=2, required=True, metavar=("COMPUTE_URL", "METADATA_URL"), help=text)
    text = "accept the differences in the fields that match this glob pattern; repeatable"
    add("--accept", action="append", default=[], metavar="FIELD", help=text)
    add("--workers", type=int, choices=range(1, 65), default=4, metavar="N", help="servers to read at once (default 4)")
    table_output.add_format_option(parser)


def run(arguments: argparse.Namespace) -> int:
    """Compare, and print the differences. Returns 1 if one is unexplained."""
    from kilonova.cmd.takeover.copier import Copier
    from kilonova.takeover.comparison import Comparison
    from kilonova.wiring.service_users import ServiceUsers

    nova, ours = deployments.load(arguments.config_file), deployments.load(arguments.into)
    readers = _create_reader(arguments.nova, ours, nova), _create_reader(arguments.kilonova, ours, ours)
    with deployments.open_kilonova(ours) as cells:
        comparison = Comparison(*readers, arguments.accept, arguments.workers, ProgressPrinter())
        placement_url = ServiceUsers(ours).create_client("placement").url("/")
        result = comparison.run(cells.api, lambda: Copier(arguments, nova, ours).copy(cells), placement_url)
    _print_result(result, arguments.format)
    return 1 if result.unexplained else 0


def _create_reader(urls: list[str], ours: Any, conf: Any) -> ApiReader:
    from kilonova.clients.rest import RestClient
    from kilonova.takeover.api_reader import ApiReader
    from kilonova.wiring.service_users import ServiceUsers

    users = ServiceUsers(ours)
    transport = users.create_transport("keystone")
    compute = RestClient(f"compute at {urls[0]}", urls[0], transport, users.get_tokens(), microversion="compute")
    return ApiReader(compute, urls[1], transport, conf.neutron.metadata_proxy_shared_secret)


def _print_result(result: Result, form: str) -> None:
    explained = [(field, count, reason) for (field, reason), count in sorted(result.explained.items()) if count]
    unexplained = [(row.subject, row.field, row.show(row.nova), row.show(row.kilonova)) for row in result.unexplained]
    document = {
        "compared": result.compared,
        "explained": [dict(zip(("field", "count", "reason"), row, strict=True)) for row in explained],
        "unexplained": [dict(zip(("subject", "field", "nova", "kilonova"), row, strict=True)) for row in unexplained],
    }

    def print_text(_document: object) -> None:
        print(f"Compared: {', '.join(format_count(count, kind) for kind, count in sorted(result.compared.items()))}.")
        if explained:
            table_output.show(("Field", "Differences", "Explanation"), explained)
        if unexplained:
            table_output.show(("Subject", "Field", "Nova", "Kilonova"), unexplained[:_MAX_SHOWN])
        more = f" The first {_MAX_SHOWN} are shown; -f json has all." if unexplained[_MAX_SHOWN:] else ""
        print(f"Unexplained differences: {len(unexplained)}.{more}")

    table_output.show_document(document, form, print_text)
