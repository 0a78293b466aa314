"""The share client, against Manila and against tests/workflows/fake_manila.py."""

import pytest

from kilonova.clients.rest import RemoteForbidden, RemoteInvalid
from kilonova.clients.shares import VERSION, HttpShares, ShareNotFound
from tests.contract.clients.cases import ABSENT, covers, fields, refusal
from tests.support.waiting import wait_until

HOST = ("ip", "192.0.2.1")
HIDDEN = "******"


@pytest.fixture
def service(cloud):
    return cloud.clients.shares


def send(cloud, ctx, method, path, body=None):
    """Send a user's own request, which has no service token."""
    headers = {"X-OpenStack-Manila-API-Version": VERSION}
    return cloud.rest("manila", ctx).request(method, f"/v2{path}", json=body, headers=headers)


@pytest.fixture
def new_share(cloud, service, undo):
    def remove(share):
        for rule in service.list_access_rules(share):
            body = {"deny_access": {"access_id": rule["id"], "unrestrict": True}}
            send(cloud, cloud.admin, "POST", f"/shares/{share}/action", body)
        wait_until(lambda: not service.list_access_rules(share))
        wait_until(lambda: send(cloud, cloud.member, "DELETE", f"/shares/{share}").status == 404)

    def create(protocol):
        body = {"share": {"share_proto": protocol, "size": 1}}
        made = send(cloud, cloud.member, "POST", "/shares", body).json()["share"]["id"]
        undo(remove, made)
        wait_until(lambda: service.show(made)["status"] == "available")
        return made

    return create


@pytest.fixture
def share(new_share):
    return new_share("NFS")


def active(service, share, access=HOST):
    return wait_until(lambda: (rule := service.find_access_rule(share, *access))["state"] == "active" and rule)


def await_removal(service, share):
    wait_until(lambda: service.find_access_rule(share, *HOST) is None)


@covers(HttpShares, "as_user", "show")
def test_a_share_is_shown_to_its_project_and_to_the_service_user(cloud, service, share):
    for client in (service, service.as_user(cloud.member)):
        fields(client.show(share), {"id": share, "status": "available", "share_proto": "NFS"})
    assert refusal(cloud, service.as_user(cloud.other).show, share) == (404, ShareNotFound)
    assert refusal(cloud, service.show, ABSENT) == (404, ShareNotFound)


def test_a_share_is_also_found_by_its_id_in_upper_case(member, share):
    assert member.show(share.upper())["id"] == share


@covers(HttpShares, "list_export_locations")
def test_only_administrators_see_the_exports_for_administrators(cloud, service, member, share):
    (export,) = member.list_export_locations(share)
    fields(export, {"path": str, "preferred": False})
    assert "is_admin_only" not in export
    exports = service.list_export_locations(share)
    assert sorted((row["is_admin_only"], row["path"] == export["path"]) for row in exports) == [
        (False, True),
        (True, False),
    ]
    assert refusal(cloud, member.list_export_locations, ABSENT) == (404, ShareNotFound)


@covers(HttpShares, "allow", "find_access_rule", "list_access_rules", "deny")
def test_a_rule_is_applied_and_deleted_in_the_background(cloud, service, share):
    assert service.find_access_rule(share, *HOST) is None
    made = service.allow(share, *HOST)
    fields(made, {"id": str, "state": "queued_to_apply", "access_type": "ip", "access_to": HOST[1]})
    assert refusal(cloud, service.allow, share, *HOST) == (400, RemoteInvalid)
    rule = active(service, share)
    fields(rule, {"id": made["id"], "access_level": "rw", "access_key": None, "metadata": {"made_by": "kilonova"}})
    assert service.list_access_rules(share) == [rule]
    assert service.find_access_rule(share, "ip", "192.0.2.2") is None

    assert (service.deny(share, rule), cloud.status) == (True, 202)
    assert service.find_access_rule(share, *HOST)["state"] in ("queued_to_deny", "denying")
    await_removal(service, share)
    assert (service.deny(share, rule), cloud.status) == (True, 404)


def test_a_cephfs_rule_has_a_key_once_it_is_active(service, new_share):
    share, user = new_share("CEPHFS"), ("cephx", f"kilonova-{ABSENT}")
    assert service.allow(share, *user)["access_key"] is None
    assert active(service, share, user)["access_key"] not in (None, HIDDEN)


def test_a_share_that_is_gone_has_no_rules_and_gets_none(cloud, service):
    assert (service.find_access_rule(ABSENT, *HOST), cloud.status) == (None, 400)
    assert refusal(cloud, service.allow, ABSENT, *HOST) == (404, ShareNotFound)
    assert (service.deny(ABSENT, {"id": ABSENT, "metadata": {"made_by": "kilonova"}}), cloud.status) == (True, 404)


def test_the_owner_can_neither_read_nor_delete_a_rule_nor_delete_its_share(cloud, service, share):
    service.allow(share, *HOST)
    rule, owner = active(service, share), cloud.without_service_token.shares.as_user(cloud.member)
    (shown,) = owner.list_access_rules(share)
    fields(shown, {"id": rule["id"], "access_to": HIDDEN, "access_key": HIDDEN})
    assert refusal(cloud, owner.deny, share, rule) == (403, RemoteForbidden)
    assert send(cloud, cloud.member, "DELETE", f"/shares/{share}").status == 403


def test_a_rule_that_was_created_without_a_service_token_is_found_and_deleted(cloud, service, share):
    cloud.without_service_token.shares.allow(share, *HOST)
    assert service.deny(share, active(service, share))
    await_removal(service, share)


@covers(HttpShares, "adopt")
def test_a_locked_rule_of_nova_is_deleted_once_it_is_adopted(cloud, service, share, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("kilonova.clients.shares._OWNER_METADATA", {})
        service.allow(share, *HOST)
    assert not service.deny(share, active(service, share))
    service.adopt(active(service, share))
    assert service.deny(share, active(service, share))
    await_removal(service, share)


def test_a_users_rule_is_found_and_not_deleted(cloud, service, share):
    body = {"allow_access": {"access_type": "ip", "access_to": HOST[1]}}
    assert send(cloud, cloud.member, "POST", f"/shares/{share}/action", body).status == 200
    assert not service.deny(share, active(service, share))
    assert service.find_access_rule(share, *HOST)["state"] == "active"
