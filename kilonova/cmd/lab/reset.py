"""`kilonova reset`: returns a running cloud to the state of its first start."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import api_clients, lab_api


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova reset` to its argument parser."""
    api_clients.add_cloud_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Reset the cloud, and return when it runs again."""
    lab_api.call(arguments, "POST", "/reset")
    print("The cloud is as it was after its first start. It has kept its address, its passwords and its snapshots.")
    return 0
