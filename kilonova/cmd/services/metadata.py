"""`kilonova metadata`: runs the metadata service as a separate process."""

from __future__ import annotations

import argparse

from kilonova.cmd.support import service_process


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova metadata` to its argument parser."""
    service_process.add_options(parser, port=8775)


def run(arguments: argparse.Namespace) -> int:
    """Run the metadata service until a signal stops it."""
    from kilonova.takeover.gradual.fronts import create_metadata_front
    from kilonova.wiring import metadata

    return service_process.run(
        "metadata",
        arguments,
        lambda conf: metadata.create_metadata_service(
            conf, arguments.host, arguments.port, create_metadata_front(conf)
        ),
    )
