"""`kilonova scheduler`: a scheduler as a process of its own."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    service_process.options(parser, instances=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the service until a signal. SIGHUP makes it read cells and hosts again."""
    from kilonova.wiring import scheduler

    return service_process.run(
        "scheduler", arguments, lambda conf: scheduler.scheduler(conf, arguments.instance), reloads=True
    )
