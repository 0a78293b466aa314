"""The power states in which a guest's devices can change."""

from __future__ import annotations

from kilonova.core import states
from kilonova.virt.driver import GuestUnharmed


def check_power_state(power_state: int, *, attach: bool) -> None:
    """Raise GuestUnharmed if a guest in this state cannot get a device or, unless `attach`, release one.

    A paused guest would release it only after it continues, when the request has long failed.
    """
    if power_state == states.POWER_SUSPENDED or (power_state == states.POWER_PAUSED and not attach):
        raise GuestUnharmed(reason=f"its devices cannot change while it is {states.POWER_NAMES[power_state].lower()}")
