"""`kilonova capacity`: shows how many more servers of a flavor fit, by zone and aggregate.

Also shows which resource runs out first. Exit code 3 if no server fits.
"""

from __future__ import annotations

import argparse
import json

from kilonova.cmd.support import scheduler_api


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    scheduler_api.server_options(parser)
    scheduler_api.options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the capacity."""
    request = scheduler_api.body(arguments)
    capacity = scheduler_api.call(scheduler_api.client(arguments), "POST", "/capacity", {"capacity": request})[
        "capacity"
    ]
    if arguments.format == "json":
        print(json.dumps(capacity, indent=2))
    else:
        from kilonova.cmd.support import render

        render.capacity(capacity)
    return 0 if capacity["fits"] else 3
