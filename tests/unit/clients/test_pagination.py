"""Lists are read to their end in the formats of the real services, and only from the client's own endpoint."""

from __future__ import annotations

import pytest

from kilonova.clients import pagination
from kilonova.clients.baremetal import HttpBareMetal
from kilonova.clients.identity import HttpIdentity
from kilonova.clients.images import HttpImages
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import RemoteUnavailable
from kilonova.clients.shares import HttpShares
from kilonova.clients.volumes import HttpVolumes
from tests.unit.clients.scripted_transport import ScriptedTransport, rest

NEXT = "https://other.invalid/prefix/things?limit=1&marker=a"
LINKS = [{"rel": "previous", "href": "https://other.invalid/things?marker=z"}, {"rel": "next", "href": NEXT}]
A, B = {"id": "a"}, {"id": "b"}

LISTS = {
    "neutron": (lambda client: HttpNetwork(client).list_ports(), "ports", {"ports_links": LINKS}),
    "neutron groups": (
        lambda client: HttpNetwork(client).list_security_groups(),
        "security_groups",
        {"security_groups_links": LINKS},
    ),
    "cinder": (lambda client: HttpVolumes(client).list_volumes(None), "volumes", {"volumes_links": LINKS}),
    "cinder snapshots": (
        lambda client: HttpVolumes(client).list_snapshots(None),
        "snapshots",
        {"snapshots_links": LINKS},
    ),
    "cinder types": (lambda client: HttpVolumes(client).list_types(None), "volume_types", {"volume_type_links": LINKS}),
    "glance": (lambda client: HttpImages(client).list_images(), "images", {"next": "/v2/images?marker=a"}),
    "keystone": (
        lambda client: HttpIdentity(client).list_projects(),
        "projects",
        {"links": {"next": NEXT}, "truncated": True},
    ),
    "manila": (
        lambda client: HttpShares(client).list_export_locations("s"),
        "export_locations",
        {"export_locations_links": LINKS},
    ),
    "ironic": (lambda client: HttpBareMetal(client).list_ports("n"), "ports", {"next": NEXT}),
}


def list_ports(*responses, **filters):
    return HttpNetwork(rest(ScriptedTransport(*responses))).list_ports(**filters)


@pytest.mark.parametrize(("read", "key", "more"), LISTS.values(), ids=LISTS)
def test_the_next_page_is_requested_from_the_clients_own_endpoint(read, key, more):
    transport = ScriptedTransport((200, {key: [A], **more}), (200, {key: [B]}))
    assert read(rest(transport)) == [A, B]
    assert transport.lines[1] == transport.lines[0] + "?marker=a"


def test_cinders_attachments_have_no_link_and_end_with_an_empty_page():
    transport = ScriptedTransport(*((200, {"attachments": rows}) for rows in ([A], [B], [])))
    assert HttpVolumes(rest(transport)).list_attachments(None, volume_id="v") == [A, B]
    assert transport.lines[2] == "GET /attachments/detail?volume_id=v&marker=b"


def test_a_limit_above_the_services_own_is_filled_from_further_pages_without_the_offset():
    transport = ScriptedTransport(
        *((200, {"volumes": rows, "volumes_links": LINKS}) for rows in ([A], [B, {"id": "c"}]))
    )
    assert HttpVolumes(rest(transport)).list_volumes(None, limit=2, offset=5) == [A, B]
    assert transport.lines[1] == "GET /volumes/detail?limit=2&marker=a"


def test_a_list_whose_marker_was_deleted_is_read_again_and_never_returned_in_part():
    lost = (200, {"ports": [A], "ports_links": LINKS}), (404, {"NeutronError": {"type": "PortNotFound"}})
    assert list_ports(*lost, (200, {"ports": [B]})) == [B]
    with pytest.raises(pagination.MarkerLost):
        list_ports(*lost * 3)


@pytest.mark.parametrize(
    "more", [{"ports_links": LINKS}, {"next": "/ports?page=2"}, {"truncated": True}], ids=["loop", "no marker", "cut"]
)
def test_a_list_that_cannot_be_continued_is_an_error(more):
    with pytest.raises(pagination.ListIncomplete):
        list_ports(*[(200, {"ports": [A], **more})] * 2)


@pytest.mark.parametrize("body", [b"<html><h1>Not Found</h1></html>", b"404 page not found", b""])
@pytest.mark.parametrize(
    "call",
    [
        lambda client: HttpVolumes(client).show(None, "v"),
        lambda client: HttpVolumes(client).delete_attachment(None, "a"),
        lambda client: HttpNetwork(client).delete_port("p"),
        lambda client: HttpImages(client).download("i"),
        lambda client: HttpShares(client).find_access_rule("s", "ip", "192.0.2.1"),
    ],
)
def test_the_404_of_a_proxy_does_not_mean_that_something_is_gone(call, body):
    with pytest.raises(RemoteUnavailable, match="proxy"):
        call(rest(ScriptedTransport((404, body))))
