"""`kilonova consoleproxy`: runs the console proxy as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova consoleproxy` to its argument parser."""
    service_process.add_options(parser, port=6080)


def run(arguments: argparse.Namespace) -> int:
    """Run the console proxy until a signal stops it."""
    from kilonova.wiring import consoleproxy

    return service_process.run(
        "consoleproxy",
        arguments,
        lambda conf: consoleproxy.create_consoleproxy_service(conf, arguments.host, arguments.port),
    )
