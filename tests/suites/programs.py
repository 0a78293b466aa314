"""Finds and runs the programs with which people install and use Kilonova."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pytest

from tools.distribution import ROOT

TOOLS: Final = ROOT / ".venv-tools"


def program(*names: str) -> str:
    """The path of the first of these programs that make has installed, or that is in PATH. Skips if there is none."""
    path = os.pathsep.join((str(TOOLS / "bin"), str(ROOT / ".venv-examples/bin"), os.environ["PATH"]))
    found = next(filter(None, (shutil.which(name, path=path) for name in names)), None)
    return found or pytest.skip(f"{names[0]} is not installed: see `make list-parts`")


def without(*prefixes: str) -> dict[str, str]:
    """The environment of this process without the user's own cloud, and without variables with these prefixes."""
    dropped = ("OS_", "KILONOVA_", "PYTHON", *prefixes)
    return {name: value for name, value in os.environ.items() if not name.startswith(dropped)}


@dataclass(frozen=True)
class Shell:
    """Runs programs in a folder. setup: shell commands that run before each, such as the output of `kilonova env`."""

    folder: Path
    environment: Mapping[str, str]
    setup: str = ""

    def __call__(self, *command: str | Path, **variables: str | Path) -> str:
        """The output of a program, which must succeed."""
        done = subprocess.run(
            ["sh", "-ec", f'{self.setup}\nexec "$@"', "sh", *command],
            cwd=self.folder,
            env={**self.environment, **variables},
            input="",
            capture_output=True,
            text=True,
            timeout=1200,
        )
        assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-5000:]
        return done.stdout
