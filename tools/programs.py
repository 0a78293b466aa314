"""Runs the programs that build and release steps need."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path


class Failure(Exception):
    """A build or release step failed. The message says why."""


def run(folder: Path, *command: str | Path, **variables: str) -> str:
    """Run a program in a folder with extra environment variables, and return its output. Raises Failure on error."""
    try:
        result = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True)
    except FileNotFoundError as error:
        raise Failure(f"{error.filename} is needed, but does not exist.") from None
    if result.returncode:
        raise Failure(f"`{' '.join(map(str, command))}` failed:\n{result.stdout[-2000:]}{result.stderr}")
    return result.stdout.strip()
