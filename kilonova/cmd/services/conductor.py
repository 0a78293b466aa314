"""`kilonova conductor`: a conductor as a process of its own."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    service_process.options(parser, instances=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the service until a signal."""
    from kilonova.wiring import conductor

    return service_process.run("conductor", arguments, lambda conf: conductor.conductor(conf, arguments.instance))
