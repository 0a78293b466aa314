"""Compares the options of `kilonova up` with those of the cloud that already runs in its state directory."""

from __future__ import annotations

import argparse
import hashlib
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kilonova import __version__
from kilonova.cmd.support import nova_twin, state_dir
from kilonova.conf.all_in_one import SIMULATED
from kilonova.core import text_files


def summarize(arguments: argparse.Namespace) -> dict[str, str]:
    """Return, for process.json, a digest of each option that holds for one start only, with its files."""

    def read(*paths: Path | None) -> list[tuple[Path, bytes | None]]:  # a pipe can be read only once
        return [(path.absolute(), path.read_bytes() if path.is_file() else None) for path in paths if path]

    values = {
        "--seed": arguments.seed,
        "--config-file": read(*arguments.config_file),
        "--lab": arguments.lab,
        "--tls": arguments.tls,
        "--tls-cert": read(arguments.tls_cert, arguments.tls_key),
    }
    return {option: hashlib.sha256(repr(value).encode()).hexdigest() for option, value in values.items()}


def find_matching_cloud(arguments: argparse.Namespace, path: Path) -> str | None:
    """Return the URL of the ready cloud if it is what `up --detach` asks for, or None if no cloud runs.

    Raises StateDirInUse for any other running cloud.
    """
    differences = []
    with suppress(state_dir.StateDirUnusable, state_dir.StateDirDamaged):
        is_repeatable = arguments.detach and not (arguments.fresh or arguments.from_nova)
        if is_repeatable and (process := state_dir.read_process_info(path)):
            from kilonova.cmd.support.cloud_process import read_health

            nova_twin.check_arguments(arguments, path)
            differences = _list_differences(arguments, path, process)
            if not differences and read_health(process["url"]) is not None:
                return str(process["url"])
    state_dir.require_not_running(path, differences)
    return None


def _list_differences(arguments: argparse.Namespace, path: Path, process: dict[str, Any]) -> list[str]:
    """Return the options with which a restart would give another cloud than the running one."""
    stored = state_dir.read_stored_state(path)
    kept = {  # an omitted option keeps these values
        "hosts": process.get("hosts"),
        "guests": stored.get("guests", SIMULATED),
        "private_cidr": stored.get("private_cidr"),
        "public_cidr": stored.get("public_cidr"),
        "admin_password": state_dir.read_admin_password(path),
    }
    differs = {f"--{name.replace('_', '-')}": getattr(arguments, name) not in (None, kept[name]) for name in kept}
    differs |= {option: process.get(option) != digest for option, digest in summarize(arguments).items()}
    differs |= {
        "--host": arguments.host != process.get("host"),
        "--port": arguments.port not in (0, urlsplit(process.get("url", "")).port),
        "--cloud-file": bool(arguments.cloud_file) and _read(arguments.cloud_file) != stored.get("cloud_file_text"),
        "the version of Kilonova": stored.get("program") != __version__,
    }
    return [option for option, is_different in differs.items() if is_different]


def _read(path: Path) -> str:
    try:
        return text_files.read_text(path)
    except text_files.FileInvalid:
        return ""
