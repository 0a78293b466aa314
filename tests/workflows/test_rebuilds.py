"""Rebuild cases that the invariant checks of `test_every_workflow.py` do not cover."""

from __future__ import annotations

import pytest

from kilonova.compute.servers import rebuild as rebuilding
from kilonova.core import ids, states
from kilonova.db.queries import servers
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable
from tests.workflows.scenarios import booted, call_use_case, rebuild
from tests.workflows.workflow_scenarios import server_on_a_volume

pytestmark = pytest.mark.slow(sample=2)


def test_a_volume_that_does_not_get_the_image_in_time_leaves_an_error(cloud: Cloud) -> None:
    server = server_on_a_volume(cloud)
    cloud.hold_events, began = True, cloud.clock.seconds
    rebuild(cloud, server)
    cloud.run(until=lambda: cloud.clock.seconds > began + 120)
    assert _root(cloud, server)["status"] == "downloading"  # the undo waits for the volume service
    cloud.hold_events = False
    cloud.run()
    assert _root(cloud, server)["status"] == "in-use"
    found = assert_stable(cloud, failed=frozenset((server,)))[server]
    assert found.vm_state == states.ERROR
    fault = servers.get_faults(cloud.files["cell1"], [server])[server]
    assert "it has not within 20 seconds" in fault.message


def _root(cloud, server):
    return cloud.volumes.show(None, servers.get(cloud.files["cell1"], server).attachments[0]["id"])


def _rebuild_with_its_image(cloud, server, *, reimage_allowed):
    asked = {"imageRef": _root(cloud, server)["volume_image_metadata"]["image_id"]}
    call_use_case(cloud, server, rebuilding.rebuild, asked, reimage_allowed=reimage_allowed)


@pytest.mark.parametrize("reimage_allowed", [True, False])
def test_from_2_93_a_root_volume_is_reimaged_also_with_its_own_image(cloud, reimage_allowed):
    server = server_on_a_volume(cloud)
    _rebuild_with_its_image(cloud, server, reimage_allowed=reimage_allowed)
    cloud.calls.clear()
    cloud.run()
    assert assert_stable(cloud)[server].vm_state == states.ACTIVE
    action = f"/volumes/{_root(cloud, server)['id']}/action"
    assert sum(call.endswith(action) for call in cloud.calls) == reimage_allowed


def test_a_root_volume_that_another_server_uses_is_not_reimaged(cloud):
    image = cloud.images.list_images(visibility="public")[0]["id"]
    root = {"source_type": "image", "destination_type": "volume", "uuid": image, "volume_size": 1, "boot_index": 0}
    (server,) = booted(cloud, image_ref="", devices=[root | {"volume_type": "multiattach"}])
    other = cloud.volumes.create_attachment(None, _root(cloud, server)["id"], ids.new_uuid())
    cloud.volumes.complete_attachment(None, other["id"])
    with pytest.raises(rebuilding.RootVolumeShared):
        _rebuild_with_its_image(cloud, server, reimage_allowed=True)
