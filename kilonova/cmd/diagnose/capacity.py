"""`kilonova capacity`: shows how many more servers of a flavor fit, by zone and aggregate.

Also shows which resource runs out first. Exit code 3 if no server fits.
"""

from __future__ import annotations

import argparse
import json

from kilonova.cmd.support import scheduler_api


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    scheduler_api.add_server_options(parser)
    scheduler_api.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the capacity."""
    request = scheduler_api.build_request_body(arguments)
    capacity = scheduler_api.call(
        scheduler_api.create_scheduler_client(arguments), "POST", "/capacity", {"capacity": request}
    )["capacity"]
    if arguments.format == "json":
        print(json.dumps(capacity, indent=2))
    else:
        from kilonova.cmd.support import render

        render.print_capacity(capacity)
    return 0 if capacity["fits"] else 3
