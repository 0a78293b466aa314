"""Microversions that change the behaviour of an operation but not its request or response schema."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.compute_client import ComputeClient
from tests.support.resources import VOLUME, boot_bare, delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=4)


@pytest.fixture(scope="module")
def server(demo: ComputeClient) -> Iterator[str]:
    """A server in the project demo that no test of this module changes permanently."""
    made = boot_bare(demo, name="behaves")["id"]
    yield made
    delete(demo, made)


def test_2_2_and_2_92_key_pairs_answer_as_created_and_are_imported_only(demo: ComputeClient) -> None:
    for version, created, deleted in ("2.1", 200, 202), ("2.2", 201, 204):
        answer = demo.at(version).ok("POST", "/os-keypairs", {"keypair": {"name": "k"}}, status=created)
        assert answer["keypair"]["private_key"]
        assert demo.at(version).status("DELETE", "/os-keypairs/k") == deleted
    imported = {"name": "k", "public_key": answer["keypair"]["public_key"]}
    assert "private_key" not in demo.at("2.92").ok("POST", "/os-keypairs", {"keypair": imported})["keypair"]
    demo.at("2.92").ok("DELETE", "/os-keypairs/k")


def test_2_7_a_public_flavor_is_granted_to_no_project(admin: ComputeClient) -> None:
    flavor = {"name": "public", "id": "public", "ram": 1, "vcpus": 1, "disk": 1}
    admin.ok("POST", "/flavors", {"flavor": flavor})
    grant = {"addTenantAccess": {"tenant": admin.project}}
    assert admin.at("2.7").status("POST", "/flavors/public/action", grant) == 409
    assert admin.at("2.6").status("POST", "/flavors/public/action", grant) == 200
    admin.ok("DELETE", "/flavors/public")


def test_2_10_administrators_see_the_key_pairs_of_another_user(admin: ComputeClient, demo: ComputeClient) -> None:
    demo.ok("POST", "/os-keypairs", {"keypair": {"name": "theirs"}})
    query = f"/os-keypairs?user_id={demo.user}"

    def names(client: ComputeClient) -> list[str]:
        return [row["keypair"]["name"] for row in client.get(query)["keypairs"]]

    assert "theirs" not in names(admin.at("2.9"))
    assert "theirs" in names(admin.at("2.10"))
    assert admin.at("2.9").status("GET", f"/os-keypairs/theirs?user_id={demo.user}") == 404
    assert admin.at("2.10").status("DELETE", f"/os-keypairs/theirs?user_id={demo.user}") == 204


def test_2_19_a_server_without_a_description_has_none_instead_of_its_name(demo: ComputeClient) -> None:
    for version, described in ("2.18", "named"), ("2.19", None):
        image = demo.get("/images")["images"][0]["id"]
        body = {"server": {"name": "named", "flavorRef": "42", "imageRef": image}}
        made = demo.at(version).ok("POST", "/servers", body)["server"]["id"]
        assert demo.at("2.19").get(f"/servers/{made}")["server"]["description"] == described
        demo.ok("DELETE", f"/servers/{made}")


def test_2_21_actions_of_a_deleted_server_are_found(demo: ComputeClient) -> None:
    made = boot_bare(demo)["id"]
    delete(demo, made)
    assert demo.at("2.20").status("GET", f"/servers/{made}/os-instance-actions") == 404
    actions = demo.at("2.21").get(f"/servers/{made}/os-instance-actions")["instanceActions"]
    assert [action["action"] for action in actions] == ["delete", "create"]
    assert demo.at("2.21").status("GET", f"/servers/{made}/os-instance-actions/{actions[0]['request_id']}") == 200


@pytest.mark.parametrize(
    ("query", "version"),
    [
        ("ip6=fe80", "2.5"),
        ("tags=none", "2.26"),
        ("tags-any=none", "2.26"),
        ("changes-before=2001-01-01T00:00:00Z", "2.66"),
        ("locked=true", "2.73"),
        *((f"{name}=no-such-value", "2.83") for name in ("availability_zone", "key_name", "task_state", "vm_state")),
        *((f"{name}=no-such-value", "2.83") for name in ("user_id", "created_at", "launched_at", "terminated_at")),
        ("power_state=77", "2.83"),
        ("progress=77", "2.83"),
        ("config_drive=no-such-value", "2.83"),
        ("hostname=no-such-value", "2.90"),
    ],
)
def test_a_filter_has_an_effect_for_users_from_this_version_on(
    demo: ComputeClient, server: str, query: str, version: str
) -> None:
    minor = int(version.partition(".")[2])
    assert server in [row["id"] for row in demo.at(f"2.{minor - 1}").get(f"/servers?{query}")["servers"]]
    assert demo.at(version).get(f"/servers?{query}")["servers"] == []


@pytest.mark.parametrize(
    ("path", "links", "version"),
    [
        ("/os-hypervisors?limit=1", "hypervisors_links", "2.33"),
        ("/os-keypairs?limit=1", "keypairs_links", "2.35"),
        ("/servers/{server}/os-instance-actions?limit=1", "links", "2.58"),
    ],
)
def test_a_full_page_has_a_link_to_the_next_from_this_version_on(
    admin: ComputeClient, server: str, path: str, links: str, version: str
) -> None:
    admin.at("2.2").request("POST", "/os-keypairs", {"keypair": {"name": "paged"}})
    minor = int(version.partition(".")[2])
    assert links not in admin.at(f"2.{minor - 1}").get(path.format(server=server))
    (link,) = admin.at(version).get(path.format(server=server))[links]
    assert link["rel"] == "next"
    assert "marker=" in link["href"]
    admin.request("DELETE", "/os-keypairs/paged")


def test_2_51_users_see_the_events_of_actions(demo: ComputeClient, admin: ComputeClient, server: str) -> None:
    path = f"/servers/{server}/os-instance-actions"
    path += "/" + demo.get(path)["instanceActions"][0]["request_id"]
    assert "events" not in demo.at("2.50").get(path)["instanceAction"]
    events = demo.at("2.51").get(path)["instanceAction"]["events"]
    assert events
    assert not any("traceback" in event for event in events)
    assert all("traceback" in event for event in admin.at("2.50").get(path)["instanceAction"]["events"])


def test_2_60_a_server_takes_a_volume_that_may_be_attached_to_several(admin: ComputeClient, server: str) -> None:
    kind = {"volume_type": {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}}
    made = admin.ok("POST", "/types", kind, service=VOLUME)["volume_type"]["id"]
    volume = admin.ok("POST", "/volumes", {"volume": {"size": 1, "volume_type": made}}, service=VOLUME)["volume"]["id"]

    def status() -> str:
        return str(admin.get(f"/volumes/{volume}", service=VOLUME)["volume"]["status"])

    wait_until(lambda: status() == "available")
    own = boot_bare(admin)["id"]
    path, body = f"/servers/{own}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}
    assert "2.60" in admin.at("2.59").refused(400, "POST", path, body)
    admin.at("2.60").ok("POST", path, body)
    wait_until(lambda: status() == "in-use")
    delete(admin, own)
    wait_until(lambda: status() == "available")
    admin.ok("DELETE", f"/volumes/{volume}", service=VOLUME)


def test_2_73_a_lock_has_a_reason(demo: ComputeClient, server: str) -> None:
    path = f"/servers/{server}"
    for version, reason in ("2.72", None), ("2.73", "why"):
        demo.at(version).ok("POST", f"{path}/action", {"lock": {"locked_reason": "why"}}, status=202)
        assert demo.at("2.73").get(path)["server"]["locked_reason"] == reason
        demo.ok("POST", f"{path}/action", {"unlock": None}, status=202)


def test_2_75_a_hypervisor_without_servers_has_an_empty_list(admin: ComputeClient) -> None:
    def lists(version: str) -> list[Any]:
        found = admin.at(version).get("/os-hypervisors?with_servers=true")["hypervisors"]
        return [row.get("servers") for row in found]

    assert [] not in lists("2.74")
    assert None in lists("2.74")
    assert [] in lists("2.75")
    assert None not in lists("2.75")


def test_2_86_extra_specs_that_are_known_have_valid_values(admin: ComputeClient) -> None:
    flavor = {"name": "specs", "id": "specs", "ram": 1, "vcpus": 1, "disk": 1}
    admin.ok("POST", "/flavors", {"flavor": flavor})
    wrong = {"extra_specs": {"hw:cpu_policy": "sometimes"}}
    assert admin.at("2.86").status("POST", "/flavors/specs/os-extra_specs", wrong) == 400
    assert admin.at("2.85").status("POST", "/flavors/specs/os-extra_specs", wrong) == 200
    admin.ok("DELETE", "/flavors/specs")


def test_2_101_attaching_a_volume_answers_at_once(demo: ComputeClient) -> None:
    own = boot_bare(demo)["id"]
    path = f"/servers/{own}/os-volume_attachments"
    for version, status in ("2.100", 200), ("2.101", 202):
        volume = demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service=VOLUME)["volume"]["id"]
        wait_until(lambda: demo.get(f"/volumes/{volume}", service=VOLUME)["volume"]["status"] == "available")  # noqa: B023
        body = {"volumeAttachment": {"volumeId": volume, "delete_on_termination": True}}
        answer = demo.at(version).request("POST", path, body)
        assert (answer.status, answer.body is None) == (status, status == 202)
        wait_until(lambda: demo.get(f"/volumes/{volume}", service=VOLUME)["volume"]["status"] == "in-use")  # noqa: B023
    delete(demo, own)


def test_2_102_flavors_are_found_by_name(admin: ComputeClient) -> None:
    everything = admin.at("2.74").get("/flavors?name=^m1.t")["flavors"]
    assert len(everything) > 1
    assert admin.at("2.101").status("GET", "/flavors?name=^m1.t") == 400
    names = [flavor["name"] for flavor in admin.at("2.102").get("/flavors?name=^m1.t")["flavors"]]
    assert names == ["m1.tiny"]


def test_2_104_a_server_is_pinned_to_its_zone_and_to_no_other(demo: ComputeClient) -> None:
    own = boot_bare(demo)["id"]
    zone = demo.get(f"/servers/{own}")["server"]["OS-EXT-AZ:availability_zone"]
    path, newest = f"/servers/{own}", demo.at("2.104")

    def pinned_to(value: str | None) -> tuple[int, Any]:
        answer = newest.request("PUT", path, {"server": {"pinned_availability_zone": value}})
        return answer.status, newest.get(path)["server"]["pinned_availability_zone"]

    assert pinned_to("elsewhere") == (409, None)
    assert pinned_to(zone) == pinned_to(zone) == (200, zone)
    assert pinned_to("elsewhere") == (409, zone)
    assert pinned_to(None) == pinned_to(None) == (200, None)
    delete(demo, own)


def test_2_27_and_2_46_headers_of_later_versions_are_sent_and_heard_at_every_version(demo: ComputeClient) -> None:
    for version in "2.1", "2.26", "2.27", "2.45", "2.46":
        answer = demo.at(version).request("GET", "/flavors")
        assert answer.headers["openstack-api-version"] == f"compute {version}"
        assert answer.headers["x-openstack-nova-api-version"] == version
        assert answer.headers["x-openstack-request-id"] == answer.headers["x-compute-request-id"]
    older = demo.request("GET", "/flavors", OpenStack_API_Version="", X_OpenStack_Nova_API_Version="2.26")
    assert older.headers["openstack-api-version"] == "compute 2.26"


def test_the_first_user_id_owns_the_key_pairs_from_2_10_on(demo: ComputeClient, alt: ComputeClient) -> None:
    newer = demo.at("2.10")
    assert newer.status("GET", f"/os-keypairs?user_id={demo.user}&user_id={alt.user}") == 200
    assert newer.status("GET", f"/os-keypairs?user_id={alt.user}&user_id={demo.user}") == 403
