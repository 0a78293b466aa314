"""`kilonova cloud-file`: prints a cloud file with the names that a member of any OpenStack cloud can see.

It sends only GET requests, apart from the login.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from kilonova.cmd.support import api_clients, credentials


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova cloud-file` to its argument parser."""
    api_clients.add_cloud_options(parser, "the OS_* variables; else the user demo of the cloud in the state directory")
    parser.add_argument("-o", "--output", type=Path, metavar="FILE", help="write a new file instead of printing")


def run(arguments: argparse.Namespace) -> int:
    """Read the selected cloud, and write its cloud file. What it leaves out is reported on standard error."""
    from kilonova.operate.cloud_export.document import export

    # Other commands prefer the administrator of a local cloud. This one reads what the user's own code would see.
    login = api_clients.select_login(arguments, credentials.DEMO)
    text, warnings = export(login.session, arguments.region or login.region, login.interfaces[0])
    for warning in warnings:
        print(f"Warning: {warning}", file=sys.stderr)
    if arguments.output is None:
        print(text, end="")
        return 0
    try:
        with arguments.output.open("x", encoding="utf-8") as file:
            file.write(text)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise api_clients.FileUnusable(path=str(arguments.output), reason=reason) from error
    return 0
