"""A project's image storage is bounded by its unified limits in the identity service."""

from __future__ import annotations

from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE

IDENTITY = "/identity/v3"
FORMATS = {"disk_format": "raw", "container_format": "bare"}


def test_unified_limits_hold_for_images(admin: ComputeClient, alt: ComputeClient) -> None:
    registered = admin.get("/registered_limits", service=IDENTITY)["registered_limits"]
    numbers = {row["resource_name"]: row["default_limit"] for row in registered}
    assert numbers == {"image_count_total": 1000, "image_size_total": 102400, "image_count_uploading": 100}
    assert admin.get("/info/usage", service=IMAGE)["usage"]["image_count_total"]["limit"] == 1000

    own = {
        "service_id": registered[0]["service_id"],
        "resource_name": "image_count_total",
        "resource_limit": 1,
        "project_id": alt.project,
    }
    made = admin.ok("POST", "/limits", {"limits": [own]}, service=IDENTITY)["limits"][0]["id"]
    image = alt.ok("POST", "/images", FORMATS, service=IMAGE)["id"]
    assert alt.status("POST", "/images", FORMATS, service=IMAGE) == 413
    admin.ok("PATCH", f"/limits/{made}", {"limit": {"resource_limit": 2}}, service=IDENTITY)
    second = alt.ok("POST", "/images", FORMATS, service=IMAGE)["id"]
    admin.ok("DELETE", f"/limits/{made}", service=IDENTITY)
    for done in (image, second):
        alt.ok("DELETE", f"/images/{done}", service=IMAGE)
