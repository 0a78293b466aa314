"""`kilonova record FILE`: writes recent scheduling requests and the current hosts to a file for `kilonova replay`."""

from __future__ import annotations

import argparse
from pathlib import Path

from kilonova.cmd.support import api_clients
from kilonova.cmd.support.api_clients import FileUnusable


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova record` to its argument parser."""
    parser.add_argument("file", metavar="FILE", type=Path, help="the file to write; an existing one is replaced")
    parser.add_argument(
        "--last",
        type=int,
        default=1000,
        metavar="N",
        help="number of recent scheduling requests to record (default %(default)s)",
    )
    api_clients.add_cloud_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Write recent scheduling requests and the hosts' state to the file, and print how many of each it has."""
    from kilonova.core import json

    api = api_clients.create_scheduler_client(arguments)
    recording = api_clients.call(api, "GET", f"/recording?decisions={arguments.last}")["recording"]
    try:
        arguments.file.write_bytes(json.dumps(recording))
    except OSError as error:
        raise FileUnusable(path=str(arguments.file), reason=(error.strerror or str(error)).lower()) from error
    print(f"{len(recording['requests'])} requests and {len(recording['hosts'])} hosts are in {arguments.file}.")
    return 0
