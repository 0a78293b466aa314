"""A builder of guest specs for driver tests."""

from __future__ import annotations

from kilonova.bus.guest import GuestSpec
from kilonova.core import ids


def guest(uuid: str | None = None, **changes: object) -> GuestSpec:
    values: dict[str, object] = {
        "uuid": uuid or ids.new_uuid(),
        "name": "instance-1",
        "hostname": "web",
        "project_id": "p",
        "user_id": "u",
        "vcpus": 2,
        "memory_mb": 1024,
        "root_gb": 10,
    }
    return GuestSpec(**(values | changes))
