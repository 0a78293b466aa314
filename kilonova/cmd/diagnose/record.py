"""`kilonova record FILE`: writes recent scheduling requests and the current hosts to a file for `kilonova replay`."""

from __future__ import annotations

import argparse
from pathlib import Path

from kilonova.cmd.support import scheduler_api
from kilonova.cmd.support.scheduler_api import FileUnusable


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    parser.add_argument("file", metavar="FILE", type=Path, help="the file to write; an existing one is replaced")
    parser.add_argument(
        "--last", type=int, default=1000, metavar="N", help="number of recent requests (default %(default)s)"
    )
    scheduler_api.cloud_options(parser)


def run(arguments: argparse.Namespace) -> int:
    """Write the file and print its contents in numbers."""
    from kilonova.core import json

    api = scheduler_api.client(arguments)
    found = scheduler_api.call(api, "GET", f"/recording?decisions={arguments.last}")["recording"]
    try:
        arguments.file.write_bytes(json.dumps(found))
    except OSError as error:
        raise FileUnusable(path=str(arguments.file), reason=(error.strerror or str(error)).lower()) from error
    print(f"{len(found['requests'])} requests and {len(found['hosts'])} hosts are in {arguments.file}.")
    return 0
