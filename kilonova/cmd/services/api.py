"""`kilonova api`: runs the Compute API as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova api` to its argument parser."""
    service_process.add_options(parser, port=8774)


def run(arguments: argparse.Namespace) -> int:
    """Run the Compute API until a signal stops it."""
    from kilonova.takeover.gradual.fronts import create_compute_front
    from kilonova.wiring import compute_api

    return service_process.run(
        "api",
        arguments,
        lambda conf: compute_api.create_api_service(conf, arguments.host, arguments.port, create_compute_front(conf)),
    )
