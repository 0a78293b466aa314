"""`kilonova agent`: an agent with its hypervisors as a process of its own."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    service_process.options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the service until a signal."""
    from kilonova.wiring import agent

    return service_process.run("agent", arguments, lambda conf: agent.agent(conf))
