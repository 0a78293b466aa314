"""`kilonova page`: prints the URL of the cloud's web UI with a new one-time key, and opens it in a browser."""

from __future__ import annotations

import argparse
import os
import sys
import webbrowser
from html import escape
from pathlib import Path

from kilonova.cmd.support import state_dir
from kilonova.webui import one_time_keys


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova page` to its argument parser."""
    state_dir.configure(parser)
    parser.add_argument("--no-browser", action="store_true", help="print the URL without opening a browser")


def run(arguments: argparse.Namespace) -> int:
    """Print the web UI's URL, and open it in a browser when run from a terminal on a desktop."""
    path = state_dir.get_path(arguments)
    process = state_dir.require_running(path)
    if not one_time_keys.is_loopback(process.get("host")):
        print(f"{process['url']}/")
        print(f"Keys work on loopback only. Sign in with a password from {path / 'clouds.yaml'}.", file=sys.stderr)
        return 0
    print(one_time_keys.build_sign_in_url(path, process["url"]), flush=True)
    desktop = sys.platform == "darwin" or os.environ.keys() & {"DISPLAY", "WAYLAND_DISPLAY", "BROWSER"}
    if desktop and sys.stdout.isatty() and not arguments.no_browser:
        _open(path, one_time_keys.build_sign_in_url(path, process["url"]))
    return 0


def _open(directory: Path, url: str) -> None:
    """Open the URL through a private redirect file, because other users can read the browser's command line."""
    file = directory / one_time_keys.FOLDER / "open.html"
    state_dir.write_private(file, f'<!doctype html><meta http-equiv="refresh" content="0; url={escape(url)}">\n')
    webbrowser.open(file.absolute().as_uri())
