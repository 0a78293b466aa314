"""`kilonova agent`: runs an agent, which controls hypervisors like nova-compute, as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova agent` to its argument parser."""
    service_process.add_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Run the agent until a signal stops it."""
    from kilonova.wiring import agent

    return service_process.run("agent", arguments, agent.AgentBuilder())
