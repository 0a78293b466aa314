"""The names of the two sides."""

from __future__ import annotations

from typing import Final

from kilonova.core.owners import NOVA

KILONOVA: Final = "kilonova"
NAMES: Final = {NOVA: "Nova", KILONOVA: "Kilonova"}


def get_side(owner: str | None) -> str:
    """Return the side of a host or a server by its `owner`."""
    return NOVA if owner == NOVA else KILONOVA


def get_other(side: str) -> str:
    """Return the other side."""
    return KILONOVA if side == NOVA else NOVA
