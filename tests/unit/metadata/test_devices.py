"""The list `devices` in meta_data.json."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.compute.servers.guest_data import GuestData
from kilonova.core import json
from kilonova.core.server import ServerExtra, ServerShare
from kilonova.metadata import openstack
from kilonova.metadata.reading import Reading
from kilonova.metadata.settings import MetadataSettings
from tests.unit.db.rows import server

API: Any = None  # these files need no other service
SHARE = ServerShare("u", "s", "the-share", "active", "music", "10.0.0.1:/x", "NFS", "10.0.0.2")


@pytest.mark.parametrize(
    ("version", "devices"),
    [
        ("2020-10-14", []),
        ("2025-04-04", [{"type": "share", "bus": "none", "address": "none", "share_id": "the-share", "tag": "music"}]),
    ],
)
def test_shares_are_listed_since_2025(version: str, devices: list[dict[str, str]]) -> None:
    data = GuestData(server("s"), "cell", ServerExtra(), (), None, b"", (SHARE,))
    found = openstack.read(Reading(API, MetadataSettings(), data), [version, "meta_data.json"])
    assert found is not None
    assert json.loads(found)["devices"] == devices
