"""`kilonova capacity`: shows how many more servers of a flavor fit, by zone and aggregate.

Also shows which resource runs out first. Exit code 3 if no server fits.
"""

from __future__ import annotations

import argparse
import json

from kilonova.cmd.support import api_clients, server_names


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova capacity` to its argument parser."""
    api_clients.add_server_options(parser)
    api_clients.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print how many more servers of the requested flavor fit into the cloud."""
    server = arguments.server and server_names.resolve(arguments, arguments.server)
    request = api_clients.build_request_body(arguments, server)
    capacity = api_clients.call(
        api_clients.create_scheduler_client(arguments), "POST", "/capacity", {"capacity": request}
    )["capacity"]
    if arguments.format == "json":
        print(json.dumps(capacity, indent=2))
    else:
        from kilonova.cmd.support import render

        render.print_capacity(capacity)
    return 0 if capacity["fits"] else 3
