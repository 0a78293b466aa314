"""Released state, for several test modules."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import Any

from tools.released import RELEASES


def unpack(release: str, place: Path) -> dict[str, Any]:
    """Extract the archive of a release, and return what is expected of it."""
    with tarfile.open(RELEASES / release / "state.tar.xz") as archive:
        archive.extractall(place, filter="data")
    return json.loads((place / "expected.json").read_text())
