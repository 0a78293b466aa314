"""`kilonova env`: prints shell commands that point OpenStack clients, and `kilonova` itself, at a running cloud."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from kilonova.cmd.support import client_files, credentials, state_dir
from kilonova.cmd.support.shell_syntax import SHELLS, format_eval
from kilonova.core import clock
from kilonova.core.errors import KilonovaError

_START_SECONDS: Final = 30


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova env` to its argument parser."""
    parser.epilog = 'Use it as: eval "$(kilonova env)". It removes all other OS_* variables from the shell.'
    add = parser.add_argument
    add("--admin", action="store_true", help="act as the administrator instead of the user demo")
    add("--shell", choices=SHELLS, default="sh", help="shell syntax to print (default: sh, which suits bash and zsh)")
    add("--unset", action="store_true", help="print commands that remove the credentials from the shell")
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Print the shell commands. Raises NotRunning if the cloud is not running."""
    shell = SHELLS[arguments.shell]
    try:
        variables = (
            {}
            if arguments.unset
            else _build_variables(state_dir.get_path(arguments), os.environ, admin=arguments.admin)
        )
    except KilonovaError:
        if not sys.stdout.isatty():
            print("false")  # so that `eval "$(kilonova env)" && openstack …` does not go on with another cloud
        raise
    for name in sorted(os.environ.keys() - variables.keys()):
        if re.fullmatch(r"OS_[A-Z0-9_]+", name) or name == state_dir.VARIABLE:
            print(shell.unset.format(name))
    for name, value in variables.items():
        print(shell.export.format(name, shell.quote(value)))
    if sys.stdout.isatty():
        print(f"# To apply this to your shell, run: {format_eval('kilonova ' + _format_command(arguments))}")
    return 0


def _format_command(arguments: argparse.Namespace) -> str:
    flags = "".join(f" --{name}" for name in ("admin", "unset") if getattr(arguments, name))
    return f"env{flags}{state_dir.format_option(state_dir.get_path(arguments))}"


def _build_variables(path: Path, environ: Mapping[str, str], *, admin: bool) -> dict[str, str]:
    _wait_for_start(path)
    variables = client_files.to_environment(
        credentials.read_entry(path, credentials.ADMIN if admin else credentials.DEMO)
    )
    url = urlsplit(variables["OS_AUTH_URL"])
    if url.scheme == "https" and environ.get("OS_CACERT"):  # only the user knows the CA of --tls-cert
        variables.setdefault("OS_CACERT", environ["OS_CACERT"])
    return variables | {state_dir.VARIABLE: str(path)} | build_no_proxy(str(url.hostname), environ)


def _wait_for_start(path: Path) -> None:
    deadline = clock.monotonic() + _START_SECONDS
    while state_dir.read_process_info(path) == {} and clock.monotonic() < deadline:
        clock.sleep(0.05)
    state_dir.require_running(path)


def build_no_proxy(host: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Return `no_proxy` and `NO_PROXY` with the cloud's host added, or nothing if no proxy is set.

    Both spellings are set because clients differ in which they read.
    """
    if not any(value for name, value in environ.items() if name.lower() in ("http_proxy", "https_proxy", "all_proxy")):
        return {}
    names = ("no_proxy", "NO_PROXY")
    excluded = [part.strip() for name in names for part in environ.get(name, "").split(",") if part.strip()]
    return dict.fromkeys(names, "*" if "*" in excluded else ",".join(dict.fromkeys([host, *excluded])))
