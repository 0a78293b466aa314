"""`kilonova embedded`: identity, images, network and volumes as a process of their own."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    service_process.options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the service until a signal."""
    from kilonova.wiring import embedded_process

    return service_process.run("embedded", arguments, lambda conf: embedded_process.embedded(conf))
