"""A test helper that searches a state directory for a secret in plain text."""

from __future__ import annotations

from pathlib import Path


def find_files_containing(state: Path, word: str) -> list[str]:
    """Names of the files below a state directory that hold a word."""
    files = [path for path in state.rglob("*") if path.is_file() and not path.is_symlink()]
    return sorted(path.relative_to(state).as_posix() for path in files if word.encode() in path.read_bytes())
