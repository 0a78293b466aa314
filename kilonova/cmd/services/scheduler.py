"""`kilonova scheduler`: runs a scheduler as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova scheduler` to its argument parser."""
    service_process.add_options(parser, instances=True)


def run(arguments: argparse.Namespace) -> int:
    """Run the scheduler until a signal stops it. SIGHUP makes it reload cells and hosts."""
    from kilonova.wiring import scheduler

    return service_process.run(
        "scheduler", arguments, lambda conf: scheduler.create_scheduler_service(conf, arguments.instance), reloads=True
    )
