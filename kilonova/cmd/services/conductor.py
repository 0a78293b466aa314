"""`kilonova conductor`: runs a conductor as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova conductor` to its argument parser."""
    service_process.add_options(parser, instances=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the conductor until a signal stops it."""
    from kilonova.wiring import conductor

    return service_process.run(
        "conductor", arguments, lambda conf: conductor.create_conductor_service(conf, arguments.instance)
    )
