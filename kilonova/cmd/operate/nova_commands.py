"""`kilonova nova-commands`: creates scripts with the names of Nova's programs. It never replaces another program."""

from __future__ import annotations

import argparse
import os
import shlex
import shutil
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Final

from kilonova.cmd.nova.programs import NAMES
from kilonova.cmd.support.config_options import print_notice
from kilonova.core.errors import Conflict, Invalid

_MARK: Final = "# Created by `kilonova nova-commands`."
_INSTALLED_MARK: Final = "from kilonova.cmd.nova_manage import"  # in the `nova-manage` that pip installs
_MAX_SHEBANG: Final = 127  # bytes that old kernels read


class ProgramExists(Conflict):
    code = "program_exists"
    message = "Nothing was created, because these are not Kilonova's: {paths}. Remove them, or use another directory."


class DirectoryUnusable(Invalid):
    code, message = "script_directory_unusable", "Scripts cannot be created in {path}: {reason}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    text = "directory for the scripts (default: the one in which pip has installed `kilonova`)"
    parser.add_argument("directory", type=Path, nargs="?", metavar="DIR", help=text)
    text = f"create only this script; repeatable: {', '.join(NAMES)}"
    parser.add_argument("--only", action="append", choices=NAMES, metavar="NAME", help=text)


def run(arguments: argparse.Namespace) -> int:
    """Create or update the scripts. Raises ProgramExists and DirectoryUnusable."""
    directory = arguments.directory or Path(sysconfig.get_path("scripts"))
    paths = [directory / name for name in dict.fromkeys(arguments.only or NAMES)]
    if foreign := [str(path) for path in paths if os.path.lexists(path) and not _is_own(path)]:
        raise ProgramExists(paths=", ".join(foreign))
    try:
        directory.mkdir(parents=True, exist_ok=True)
        for path in paths:
            print(f"{path}: {_write(path)}")
    except OSError as error:
        raise DirectoryUnusable(path=directory, reason=(error.strerror or str(error)).lower()) from error
    for path in paths:
        if (first := shutil.which(path.name)) and not _is_own(Path(first)):
            print_notice(f"Note: PATH leads to {first}, which is not Kilonova's.")
    return 0


def _read_start(path: Path) -> str:
    try:
        with path.open(errors="replace") as file:
            return file.read(4096)
    except OSError:
        return ""


def _is_own(path: Path) -> bool:
    text = _read_start(path)
    return _MARK in text or _INSTALLED_MARK in text


def _write(path: Path) -> str:
    """Write one script, and return what was done."""
    text, before = _format_script(path.name), _read_start(path)
    if before == text or _INSTALLED_MARK in before:
        return "exists already"
    with tempfile.TemporaryDirectory(dir=path.parent) as scratch:
        new = Path(scratch, path.name)
        new.write_text(text)
        new.chmod(0o755)
        (os.replace if before else os.link)(new, path)  # a link fails if another program has appeared there
    return "updated" if before else "created"


def _format_script(name: str) -> str:
    """Return a Python script. Its name stays in the command line of the process, where health checks look for it."""
    python = sys.executable
    start = f"#!{python}"
    if " " in python or len(os.fsencode(start)) > _MAX_SHEBANG:
        start = f"#!/bin/sh\n'''exec' {shlex.quote(python)} \"$0\" \"$@\"\n' '''"
    return f"{start}\n{_MARK}\nfrom kilonova.cmd.nova.programs import script\n\nscript({name!r})\n"
