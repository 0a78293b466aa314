"""A helper that makes a scheduler plug-in package appear installed."""

from __future__ import annotations

from pathlib import Path


def installed(directory: Path, name: str, entries: dict[str, dict[str, str]]) -> None:
    """Write a package's metadata and entry points, as an installer does."""
    info = directory / f"{name}-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    text = ""
    for group, rows in entries.items():
        text += f"[{group}]\n" + "".join(f"{key} = {value}\n" for key, value in rows.items())
    (info / "entry_points.txt").write_text(text)
