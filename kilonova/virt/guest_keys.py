"""The driver protocol for guests with keys in a key manager. The rules of `virt.driver` apply to it too."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from kilonova.bus.guest import GuestSpec


@runtime_checkable
class GuestKeys(Protocol):
    """Driver protocol for the keys of encrypted volumes and TPMs. The thread's context has the user's token."""

    def check_keys(self, host: str, server: str, guest: GuestSpec | None, *, cached: bool = True) -> None:
        """Raise GuestUnharmed if a guest could not start on this host for lack of a key. Changes nothing.

        The agent calls this before it stops a guest that must start again.
        guest: the spec with which it will start, if not the stored one.
        cached: whether the keys that the host keeps for the guest count.
        """
        ...

    def delete_keys(self, host: str, server: str) -> None:
        """Delete the keys that the driver has stored in the key manager for a guest whose data is to be deleted."""
        ...
