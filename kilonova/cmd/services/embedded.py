"""`kilonova embedded`: runs the built-in identity, image, network and volume services in one process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova embedded` to its argument parser."""
    service_process.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the embedded services until a signal stops them."""
    from kilonova.wiring import embedded_process

    return service_process.run("embedded", arguments, lambda conf: embedded_process.create_embedded_service(conf))
