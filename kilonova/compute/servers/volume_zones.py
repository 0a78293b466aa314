"""Keeps servers and their volumes in one availability zone, where `[cinder] cross_az_attach` is off."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.compute.settings import ComputeSettings
from kilonova.core.errors import Invalid


class VolumeInOtherZone(Invalid):
    """A volume is in another availability zone than the server or another volume."""

    code = "volume_in_other_zone"
    message = "A server and its volumes must be in the same availability zone: {why}."


def zone_with(settings: ComputeSettings, zone: str | None, volumes: Iterable[dict[str, Any]]) -> str | None:
    """Return the zone for a new server that gets these volumes: the requested one, or else that of the volumes.

    Volumes in the default zone do not restrict the server to it. Raises VolumeInOtherZone.
    """
    found = [] if settings.cross_az_attach else sorted({str(volume["availability_zone"]) for volume in volumes})
    if not found:
        return zone
    if len(found) > 1:
        raise VolumeInOtherZone(why=f"the volumes are in {' and '.join(found)}")
    (theirs,) = found
    if zone is None:
        return None if theirs == settings.default_availability_zone else theirs
    check(zone, theirs)
    return zone


def check(server_zone: str | None, volume_zone: str) -> None:
    """Raise VolumeInOtherZone if the zones differ."""
    if server_zone != volume_zone:
        raise VolumeInOtherZone(why=f"the server is in {server_zone}, the volume in {volume_zone}")
