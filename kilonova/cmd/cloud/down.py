"""`kilonova down`: stops the cloud of a state directory and waits until it has stopped."""

from __future__ import annotations

import argparse
from pathlib import Path

from kilonova.cmd.support import qemu_guests, state_dir
from kilonova.cmd.support.cloud_process import read_state, stop
from kilonova.core import clock, errors


class StopTimeout(errors.Conflict):
    code = "does_not_stop"
    message = "Process {pid} has not stopped in {seconds:g} seconds. You can safely end it with `kill -9 {pid}`."


class StillStarting(errors.Conflict):
    code = "still_starting"
    message = "The cloud in {path} is starting and cannot be stopped yet: try again when it is ready."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova down` to its argument parser."""
    state_dir.configure(parser)
    parser.add_argument(
        "--guests", action="store_true", help="also shut QEMU guests down, which otherwise keep running"
    )
    parser.add_argument(
        "--timeout",
        type=float,
        default=30,
        metavar="S",
        help="seconds to wait for the cloud to stop (default %(default)s)",
    )


def run(arguments: argparse.Namespace) -> int:
    """Stop the cloud. Succeeds even if no cloud is running."""
    path = state_dir.get_path(arguments)
    _stop_control_plane(arguments, path)
    if qemu_guests.are_enabled(path):
        with state_dir.acquire(path):
            for line in (
                qemu_guests.stop_all(path, arguments.timeout) if arguments.guests else qemu_guests.release_if_idle(path)
            ):
                print(line)
    return 0


def _stop_control_plane(arguments: argparse.Namespace, path: Path) -> None:
    deadline = clock.monotonic() + arguments.timeout
    cloud = read_state(path)
    while cloud.state == "starting" and clock.monotonic() < deadline:
        clock.sleep(0.1)
        cloud = read_state(path)
    if cloud.state == "stopped":
        print(f"No cloud is running in {path}.")
        if arguments.state_dir is None and not qemu_guests.are_enabled(path):
            print("If you started it with --state-dir, give the same option here.")
        return
    if cloud.pid is None:
        raise StillStarting(path=str(path))
    if not stop(path, cloud.pid, timeout=max(0.0, deadline - clock.monotonic())):
        raise StopTimeout(pid=cloud.pid, seconds=arguments.timeout)
    print(f"Stopped the cloud at {cloud.url}. Its data is in {path}.")
    print(f"To start it again: kilonova up{state_dir.format_option(path)}{cloud.options}")
