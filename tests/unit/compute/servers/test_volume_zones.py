"""The availability zone of a new server that gets volumes."""

from __future__ import annotations

import pytest

from kilonova.compute.servers.storage.volume_zones import VolumeInOtherZone, choose_zone
from kilonova.compute.settings import ComputeSettings


def zone(asked: str | None, *volumes: str, anywhere: bool = False) -> str | None:
    settings = ComputeSettings(cross_az_attach=anywhere, default_availability_zone="nova")
    return choose_zone(settings, asked, [{"availability_zone": name} for name in volumes])


def test_a_server_without_a_zone_gets_that_of_its_volumes_unless_it_is_the_default_one() -> None:
    assert zone(None, "east", "east") == "east"
    assert zone(None, "nova") is None
    assert zone(None) is None
    assert zone("east", "east") == "east"


@pytest.mark.parametrize(("asked", "volumes"), [("west", ["east"]), ("east", ["nova"]), (None, ["east", "west"])])
def test_zones_that_differ_are_refused_unless_the_operator_allows_them(asked: str | None, volumes: list[str]) -> None:
    with pytest.raises(VolumeInOtherZone):
        zone(asked, *volumes)
    assert zone(asked, *volumes, anywhere=True) == asked
