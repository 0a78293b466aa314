"""The driver protocol that detects shared storage for an evacuation. The rules of `virt.driver` apply to it too."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from kilonova.virt.driver import Driver, GuestAborted, need, offers


class InvalidSharedStorage(GuestAborted):
    """The destination of an evacuation contradicts the request's `onSharedStorage`. No other host is tried."""

    code, message = "invalid_shared_storage", "Invalid state of instance files on shared storage: {reason}."


@runtime_checkable
class SharedStorage(Protocol):
    """Driver protocol to find out whether a host can reach the files of another host's guest."""

    def has_shared_files(self, host: str, server: str) -> bool:
        """Return whether the host reaches the files that the server has on another host. Changes nothing.

        Files that remain from an earlier guest of the server on this host do not count.
        """
        ...


def check_shared_storage(driver: Driver, host: str, server: str, *, expected: bool) -> None:
    """Raise InvalidSharedStorage if the driver can detect shared storage, and finds the opposite of `expected`."""
    if offers(driver, SharedStorage) and need(driver, SharedStorage).has_shared_files(host, server) != expected:
        found = "true, but the destination does not have" if expected else "false, but the destination has"
        raise InvalidSharedStorage(reason=f"onSharedStorage is {found} the server's files")
