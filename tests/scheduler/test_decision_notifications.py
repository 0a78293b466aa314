"""Notifications of scheduling decisions: timing and payloads; a failure to send never affects a decision."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kilonova.bus.calls import SelectDestinations
from kilonova.bus.notification_sender import Notification
from kilonova.bus.notifications import Notifications
from kilonova.bus.request_spec_payloads import build_unversioned_payload, build_versioned_payload
from kilonova.core import ids, json
from kilonova.core.context import Context
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Destination, GroupSpec, ImageSpec, RequestSpec
from kilonova.scheduler.notifications import DecisionNotifications
from kilonova.scheduler.service import Scheduler
from kilonova.scheduler.settings import SchedulerSettings
from tests.scheduler.fake_cloud import CELL, SMALL, Cloud, build_request_spec

CONTEXT = Context(request_id="req-1", overwrite=False)


class RecordingSender:
    """A notification sender that records what it sends."""

    def __init__(self) -> None:
        self.seen: list[Notification] = []

    def send(self, notification: Notification) -> None:
        self.seen.append(notification)

    def close(self) -> None:
        """Nothing is open."""

    def kinds(self, *, versioned: bool) -> list[tuple[str, str]]:
        """Event type and publisher of each, in one format."""
        return [(row.event_type, row.publisher) for row in self.seen if row.versioned is versioned]


def decide(cloud: Cloud, heard: RecordingSender, spec: RequestSpec, server: str) -> None:
    told = Notifications(lambda: heard)
    made = Scheduler(cloud, cloud.placement, SchedulerSettings(), notifications=DecisionNotifications(told, "h1"))
    told.start()
    try:
        made.select_destinations(CONTEXT, SelectDestinations(spec, (server,)))
    finally:
        told.stop()


def test_start_and_end_of_a_decision_are_notified_in_both_formats(cloud: Cloud) -> None:
    cloud.add_hosts("a")
    heard, server = RecordingSender(), ids.new_uuid()
    decide(cloud, heard, build_request_spec(), server)
    event = "scheduler.select_destinations"
    assert heard.kinds(versioned=True) == [(f"{event}.{word}", "nova-scheduler:h1") for word in ("start", "end")]
    assert heard.kinds(versioned=False) == [(f"{event}.{word}", "scheduler.h1") for word in ("start", "end")]
    assert {row.context["request_id"] for row in heard.seen} == {"req-1"}
    for row in heard.seen:
        where = row.payload["nova_object.data"] if row.versioned else row.payload["request_spec"]["instance_properties"]
        assert server in (where.get("instance_uuid"), where.get("uuid"))


def test_of_a_decision_that_fails_there_is_no_end(cloud: Cloud) -> None:
    heard = RecordingSender()
    with pytest.raises(NoValidHost):
        decide(cloud, heard, build_request_spec(), ids.new_uuid())
    assert {row.event_type for row in heard.seen} == {"scheduler.select_destinations.start"}


def test_a_failing_sender_changes_no_decision(cloud: Cloud) -> None:
    cloud.add_hosts("a")

    class Broken(RecordingSender):
        def send(self, notification: Notification) -> None:
            raise OSError("away")

    decide(cloud, Broken(), build_request_spec(), server := ids.new_uuid())
    assert server in cloud.placement.consumers


def build_full_request() -> RequestSpec:
    """A request with everything that there may be."""
    return RequestSpec(
        "p",
        "u",
        SMALL,
        ImageSpec(id="i", name="n", disk_format="raw", properties={"hw_architecture": "x86_64"}),
        num_instances=2,
        availability_zone="z",
        force_hosts=("h1", "h2"),
        ignore_hosts=("x",),
        requested_destination=Destination(host="h", cell=CELL, aggregates=(("a", "b"), ("c",))),
        scheduler_hints={"group": ["g"]},
        group=GroupSpec("g", "anti-affinity", {"max_server_per_host": 2}, ("h",)),
        security_groups=("default",),
        pci_requests=(PciRequest("r", 2, ({"vendor_id": "8086"},), "gpu", "legacy"),),
    )


def plain(found: Any) -> Any:
    """A payload without its names and versions."""
    if isinstance(found, dict):
        return {key: plain(value) for key, value in found.get("nova_object.data", found).items()}
    return [plain(row) for row in found] if isinstance(found, list) else found


def names(found: Any) -> set[tuple[str, str]]:
    """The names and versions in a payload."""
    if isinstance(found, list):
        return set().union(*map(names, found)) if found else set()
    if not isinstance(found, dict):
        return set()
    own = {(found["nova_object.name"], found["nova_object.version"])} if "nova_object.name" in found else set()
    return own.union(*map(names, found.values())) if found else own


def test_the_versioned_payload_has_the_request_in_novas_fields() -> None:
    made = build_versioned_payload(build_full_request(), "s")
    assert json.loads(json.dumps(made)) == made, "nothing in it but what JSON has"
    assert names(made) == {
        ("RequestSpecPayload", "1.1"),
        ("FlavorPayload", "1.4"),
        ("ImageMetaPayload", "1.0"),
        ("ImageMetaPropsPayload", "1.20"),
        ("InstancePCIRequestsPayload", "1.0"),
        ("InstancePCIRequestPayload", "1.1"),
        ("DestinationPayload", "1.0"),
        ("CellMappingPayload", "2.0"),
        ("ServerGroupPayload", "1.1"),
    }
    found = plain(made)
    assert (found["instance_uuid"], found["num_instances"], found["availability_zone"]) == ("s", 2, "z")
    assert (found["force_hosts"], found["force_nodes"], found["ignore_hosts"]) == ("h1", None, ["x"])
    assert (found["requested_destination"]["aggregates"], found["instance_group"]["rules"]) == (
        ["a,b", "c"],
        {"max_server_per_host": "2"},
    )
    assert found["image"]["properties"] == {"hw_architecture": "x86_64"}
    assert found["pci_requests"]["requests"] == [
        {"request_id": "r", "alias_name": "gpu", "count": 2, "spec": [{"vendor_id": "8086"}], "numa_policy": "legacy"}
    ]
    assert set(found["flavor"]) == {
        "flavorid",
        "name",
        "memory_mb",
        "vcpus",
        "root_gb",
        "ephemeral_gb",
        "swap",
        "rxtx_factor",
        "vcpu_weight",
        "disabled",
        "is_public",
        "extra_specs",
        "projects",
        "description",
    }


def test_the_payload_has_the_guests_numa_cells() -> None:
    spec = build_request_spec(replace(SMALL, extra_specs={"hw:numa_nodes": "1", "hw:cpu_policy": "dedicated"}))
    found = build_versioned_payload(spec, "s")["nova_object.data"]["numa_topology"]
    assert names(found) == {("InstanceNUMATopologyPayload", "1.0"), ("InstanceNUMACellPayload", "1.2")}
    (cell,) = plain(found)["cells"]
    assert (cell["pcpuset"], cell["memory"], cell["cpu_policy"]) == ([0], SMALL.memory_mb, "dedicated")


def test_the_payload_of_a_contradictory_flavor_has_no_topology() -> None:
    spec = build_request_spec(replace(SMALL, extra_specs={"hw:numa_nodes": "many"}))
    assert build_versioned_payload(spec, "s")["nova_object.data"]["numa_topology"] is None


def test_the_older_payload_has_the_request_as_plain_maps() -> None:
    found = build_unversioned_payload(build_full_request(), "s")["request_spec"]
    assert json.loads(json.dumps(found)) == found
    assert set(found) == {"num_instances", "image", "instance_type", "instance_properties"}
    own = found["instance_properties"]
    assert (own["uuid"], own["memory_mb"], own["vcpus"], own["root_gb"]) == ("s", SMALL.memory_mb, 1, SMALL.root_gb)
    assert found["instance_type"]["flavorid"] == SMALL.flavorid
