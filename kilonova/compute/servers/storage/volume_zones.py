"""Checks that servers and their volumes share an availability zone, if `[cinder] cross_az_attach` is off."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from kilonova.compute.settings import ComputeSettings
from kilonova.core.errors import Invalid


class VolumeInOtherZone(Invalid):
    """A volume is in another availability zone than the server or another volume."""

    code = "volume_in_other_zone"
    message = "A server and its volumes must be in the same availability zone: {why}."


def choose_zone(settings: ComputeSettings, zone: str | None, volumes: Iterable[dict[str, Any]]) -> str | None:
    """Return the availability zone for a new server: the requested zone, or else its volumes' zone.

    Volumes in the default zone do not restrict the server to it. Raises VolumeInOtherZone.
    """
    volume_zones = [] if settings.cross_az_attach else sorted({str(volume["availability_zone"]) for volume in volumes})
    if not volume_zones:
        return zone
    if len(volume_zones) > 1:
        raise VolumeInOtherZone(why=f"the volumes are in {' and '.join(volume_zones)}")
    (volume_zone,) = volume_zones
    if zone is None:
        return None if volume_zone == settings.default_availability_zone else volume_zone
    check(zone, volume_zone)
    return zone


def check(server_zone: str | None, volume_zone: str) -> None:
    """Raise VolumeInOtherZone if the server's and the volume's availability zones differ."""
    if server_zone != volume_zone:
        raise VolumeInOtherZone(why=f"the server is in {server_zone}, the volume in {volume_zone}")
