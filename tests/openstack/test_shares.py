"""A member's servers with shares of real Manila: `make openstack-shares`."""

import json
from contextlib import contextmanager

import pytest

from tests.openstack.access import ADDRESSES, ETC, Refused, User, control, other_host, output, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.support.doctor import doctor, faults

pytestmark = pytest.mark.manila
EXPORTS = ETC.with_name("exports")


def stopped_server(project, **fields):
    server = project.boot(**fields)
    server.act("os-stop", then="SHUTOFF")
    return server


def neighbour(server):
    """A second stopped server on the same host."""
    return stopped_server(server.project, hints={"same_host": [server.id]})


def devices_at_boot(server):
    """The devices in the guest's metadata. Reboots if there are none, because the metadata service has a cache."""
    devices = json.loads(server.run("cat /run/meta_data.json"))["devices"]
    if not devices:
        server.act("reboot", {"type": "HARD"})
        server.booted()
    return devices


def statuses(server):
    rows = server.project.member.compute.get(f"{server.path}/shares")["shares"]
    return {row["share_id"]: row["status"] for row in rows}


def attach(server, share, then="inactive", user=None):
    body = {"share": {"share_id": share, "tag": "data"}}
    (user or server.project.member).compute.post(f"{server.path}/shares", body)
    wait_long(lambda: "attaching" not in statuses(server).values())
    assert statuses(server) == {share.lower(): then}


def detach(server, share, then=None):
    server.project.member.compute.delete(f"{server.path}/shares/{share}")
    wait_long(lambda: statuses(server).get(share) != "detaching")
    assert statuses(server).get(share) == then


def start_and_mount(server):
    server.act("os-start")
    mount(server.booted())


def mount(server):
    server.run("modprobe virtiofs && mkdir -p /mnt && mount -t virtiofs data /mnt")


def rules(user, share):
    return user.share.get(f"/share-access-rules?share_id={share}")["access_list"]


def allow(user, share, address, **fields):
    body = {"allow_access": {"access_type": "ip", "access_to": address, **fields}}
    rule = user.share.post(f"/shares/{share}/action", body)["access"]["id"]
    wait_long(lambda: user.share.get(f"/share-access-rules/{rule}")["access"]["state"] == "active")
    return rule


def deny(user, share):
    for rule in rules(user, share):
        user.share.post(f"/shares/{share}/action", {"deny_access": {"access_id": rule["id"], "unrestrict": True}})
    wait_long(lambda: not rules(user, share))


@contextmanager
def broken(share):
    """Make Manila's driver fail to change the share's rules."""
    (EXPORTS / share / "broken").touch()
    try:
        yield
    finally:
        (EXPORTS / share / "broken").unlink()


@contextmanager
def manila_down():
    control("stop", "manila")
    try:
        yield
    finally:
        control("start", "manila")
        output("curl", "--silent", "--retry-connrefused", "--retry", "8", "http://controller:8786")


def test_the_doctor_accepts_manila(module_project, tmp_path):
    checks = doctor(tmp_path, [ETC / "kilonova.conf"])
    assert (faults(checks), checks["tokens at manila"]["result"]) == ({}, "success"), checks


@pytest.mark.parametrize("protocol", ["NFS", "CEPHFS"])
def test_a_guest_writes_to_a_share_which_is_locked_until_it_is_detached(project, protocol):
    server, share, member = stopped_server(project), project.new_share(protocol), project.member
    attach(server, share)
    assert_no_leftovers(project)

    (rule,) = rules(member, share)
    assert (rule["access_to"], rule["access_key"], rule["access_level"]) == ("******", "******", "rw")
    with pytest.raises(Refused, match=": 403 "):
        deny(member, share)
    with pytest.raises(Refused, match=": 403 "):
        member.share.delete(f"/shares/{share}")

    start_and_mount(server)
    server.write("/mnt/file", "from-the-guest")
    assert (EXPORTS / share / "data/file").read_text().startswith("from-the-guest")
    (device,) = wait_long(lambda: devices_at_boot(server))
    assert (device["share_id"], device["tag"], statuses(server)) == (share, "data", {share: "active"})
    assert_no_leftovers(project)

    server.act("os-stop", then="SHUTOFF")
    assert_no_leftovers(project)
    detach(server, share)
    assert rules(project.admin, share) == []


def test_a_share_follows_its_server_and_is_released_when_that_is_deleted(project):
    server, share = stopped_server(project), project.new_share()
    attach(server, share)
    start_and_mount(server)
    server.write("/mnt/file", "kept")
    source = server.host
    for action, value, status, host in (
        ("reboot", {"type": "HARD"}, "ACTIVE", source),
        ("migrate", None, "VERIFY_RESIZE", other_host(source)),
        ("revertResize", None, "ACTIVE", source),
        ("migrate", None, "VERIFY_RESIZE", other_host(source)),
    ):
        server.act(action, value, then=status, user=project.admin if action == "migrate" else None)
        mount(server.booted(status))
        assert (server.host, server.read("/mnt/file")) == (host, "kept")
        if status == "ACTIVE":
            assert_no_leftovers(project)
    server.act("confirmResize")
    assert_no_leftovers(project)
    server.delete()


def test_the_servers_of_a_host_use_one_rule_until_the_last_is_deleted(project):
    first, share = stopped_server(project), project.new_share()
    second = neighbour(first)
    attach(first, share)
    attach(second, share)
    assert_no_leftovers(project)
    first.delete()
    start_and_mount(second)
    assert_no_leftovers(project)


def test_a_members_own_rule_is_used_and_kept(project):
    server, share = stopped_server(project), project.new_share()
    rule = allow(project.member, share, ADDRESSES[server.host])
    attach(server, share)
    detach(server, share)
    assert [(row["id"], row["state"]) for row in rules(project.member, share)] == [(rule, "active")]
    deny(project.member, share)


def test_a_rule_that_an_administrator_has_hidden_is_used(project):
    server, share = stopped_server(project), project.new_share()
    allow(project.admin, share, ADDRESSES[server.host], lock_visibility=True)
    attach(server, share)
    detach(server, share)
    deny(project.admin, share)


def test_an_administrator_attaches_the_export_for_users_by_an_id_in_upper_case(project):
    server, share = stopped_server(project), project.new_share()
    attach(server, share.upper(), user=project.admin)
    shown = project.admin.compute.get(f"{server.path}/shares/{share}")["share"]
    assert shown["export_location"] == f"controller:/{share}"


def test_a_rule_that_was_deleted_is_created_again_at_the_next_start(project):
    server, share = stopped_server(project), project.new_share()
    attach(server, share)
    deny(project.admin, share)
    start_and_mount(server)
    assert_no_leftovers(project)


def test_shares_of_other_projects_and_protocols_are_refused(project):
    server, alt = stopped_server(project), User("alt", "alt")
    foreign = alt.share.create("share", share_proto="NFS", size=1)["id"]
    wait_long(lambda: alt.share.get(f"/shares/{foreign}")["share"]["status"] == "available")
    try:
        with pytest.raises(Refused, match=f": 404 .*Share {foreign} could not be found"):
            attach(server, foreign)
    finally:
        alt.share.delete(f"/shares/{foreign}")
    with pytest.raises(Refused, match=r": 409 .*its protocol is CIFS"):
        attach(server, project.new_share("CIFS"))


def test_shares_whose_rule_has_failed_are_in_error_and_can_be_detached_after_a_repair(project):
    first, share = stopped_server(project), project.new_share()
    second = neighbour(first)
    with broken(share):
        attach(first, share, then="error")
        attach(second, share, then="error")
    detach(first, share)
    detach(second, share)


def test_a_share_that_was_deleted_by_force_can_be_detached(project):
    first, share = stopped_server(project), project.new_share()
    second = neighbour(first)
    attach(first, share)
    attach(second, share)
    deny(project.admin, share)
    project.delete_share(share)
    detach(first, share)
    detach(second, share)


def test_a_server_is_deleted_while_manila_is_down_and_loses_its_access_later(project):
    server, share = stopped_server(project), project.new_share()
    attach(server, share)
    with manila_down():
        server.delete()
