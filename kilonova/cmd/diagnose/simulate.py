"""`kilonova simulate`: shows the decision that the scheduler would make, without claiming anything.

Exit code 3 if the scheduler would find no host.
"""

from __future__ import annotations

import argparse
from functools import partial

from kilonova.cmd.support import api_clients, server_names, table_output


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova simulate` to its argument parser."""
    api_clients.add_server_options(parser)
    parser.add_argument(
        "--count", type=int, default=1, metavar="N", help="number of servers to schedule (default %(default)s)"
    )
    api_clients.add_decision_options(parser)
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the scheduling decision of a dry run."""
    from kilonova.cmd.support import render

    server = arguments.server and server_names.resolve(arguments, arguments.server)
    request = api_clients.build_request_body(arguments, server) | {"count": arguments.count}
    if arguments.host:
        request["host"] = arguments.host
    decision = api_clients.call(
        api_clients.create_scheduler_client(arguments), "POST", "/simulate", {"simulate": request}
    )["decision"]
    table_output.show_document(decision, arguments.format, partial(render.print_decision, stages=arguments.all))
    return 0 if decision["outcome"] == "placed" else 3
