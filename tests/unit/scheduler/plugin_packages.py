"""Plugin packages, for several test modules."""

from __future__ import annotations

from pathlib import Path


def installed(directory: Path, name: str, entries: dict[str, dict[str, str]]) -> None:
    """What an installer leaves of a package beside its code."""
    info = directory / f"{name}-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    text = ""
    for group, rows in entries.items():
        text += f"[{group}]\n" + "".join(f"{key} = {value}\n" for key, value in rows.items())
    (info / "entry_points.txt").write_text(text)
