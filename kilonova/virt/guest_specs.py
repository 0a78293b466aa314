"""Optional driver protocols to read and validate guest specs, and the shutdown timeout that a spec requests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol, runtime_checkable

from kilonova.bus.guest import GuestSpec

MAX_SHUTDOWN_TIMEOUT: Final = 500
"""Seconds. Workflows wait 600 seconds for a guest to stop."""


@runtime_checkable
class StoredSpecs(Protocol):
    """Driver protocol to read a guest's spec, from which the agent takes its shutdown timeout and number of disks."""

    def spec(self, host: str, server: str) -> GuestSpec:
        """Return the spec of an existing guest, with its current devices. Raises GuestNotFound."""
        ...


@runtime_checkable
class Validation(Protocol):
    """Driver protocol to refuse a guest's new spec before a rebuild deletes its root disk."""

    def validate(self, host: str, guest: GuestSpec) -> None:
        """Raise GuestAborted or GuestFailed if `Lifecycle.start` would refuse the spec. Changes nothing."""
        ...


@runtime_checkable
class Choices(Protocol):
    """Driver protocol to report what a host has chosen for a guest, so that all later hosts do the same."""

    def choices(self, host: str, server: str) -> Mapping[str, str]:
        """Return the choices that the guest's spec does not state, as keys of its server's system metadata.

        A key `image_NAME` becomes an image property of later specs, and `disk_pool` their field of that name.
        `vtpm_secret_uuid` is kept for an export to Nova. Raises GuestNotFound.
        """
        ...


def get_shutdown_timeout(guest: GuestSpec, default: int) -> int:
    """Return the seconds that a guest has to shut down: its image's os_shutdown_timeout, if that is a number."""
    try:
        seconds = int(guest.image.properties.get("os_shutdown_timeout", default))
    except ValueError:
        seconds = default
    return max(0, min(seconds, MAX_SHUTDOWN_TIMEOUT))
