"""`nova-manage volume_attachment refresh` and `get_connector` with Cinder and Ceph: the guest's data survives."""

import json
import subprocess
from contextlib import contextmanager

import pytest

from tests.openstack.access import ETC, PATIENCE, Refused, control, other_host, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers

MANAGE = ("nova-manage", "--config-file", ETC / "kilonova.conf", "volume_attachment")
CONNECTOR = ETC.with_name("connector.json")


def save_connector(host):
    config = ETC / f"agent{host[-1]}.conf"
    text = control("on", host, "nova-manage", "--config-file", config, "volume_attachment", "get_connector", "--json")
    CONNECTOR.write_text(text)
    return json.loads(text)


def begin_refresh(server, volume):
    return subprocess.Popen([*MANAGE, "refresh", server.id, volume, CONNECTOR], stderr=subprocess.PIPE, text=True)


def finish(process):
    """Return the exit code and the error message."""
    message = process.communicate(timeout=PATIENCE)[1]
    return process.returncode, message


def refresh(server, volume):
    return finish(begin_refresh(server, volume))


def list_attachments(volume):
    """Return the connectors that Cinder has stored, by attachment id."""
    query = f"SELECT id, IFNULL(connector, 'null') FROM volume_attachment WHERE volume_id = '{volume}' AND NOT deleted"
    rows = (line.split("\t") for line in control("sql", "-Nr", "cinder", "-e", query).splitlines())
    return {attachment: json.loads(connector) for attachment, connector in rows}


def get_task(server):
    return server.show()["OS-EXT-STS:task_state"]


@contextmanager
def stopped(name):
    control("signal", "KILL", name) if name.startswith("kn-") else control("stop", name)
    try:
        yield
    finally:
        control("start", name)


@pytest.fixture
def guest(project):
    """A stopped server with data on a volume. After the test it starts, and must read the same data."""
    server, volume = project.boot(), project.new_volume()
    checksum = server.fill(server.attach(volume))
    server.act("os-stop", then="SHUTOFF")
    save_connector(server.host)
    yield server, volume
    assert_no_leftovers(project)
    server.act("os-start")
    assert server.booted().checksum(server.disk_of(volume)) == checksum


def test_a_root_volume_with_an_outdated_monitor_gets_the_current_one(project):
    server = project.boot(**project.root_volume())
    (volume,), checksum = server.volumes, server.fill()
    connector, before = save_connector(server.host), list_attachments(volume)
    (of_agent,) = before.values()
    assert all(of_agent[key] == connector[key] for key in connector.keys() - {"host_ips"})  # which has those of taps
    assert refresh(server, volume)[0] == 5
    server.act("os-stop", then="SHUTOFF")
    save_connector(other_host(server.host))
    assert refresh(server, volume)[0] == 7

    outdate = "UPDATE volume_attachment SET connection_info = JSON_SET(connection_info, '$.ports', JSON_ARRAY('6790'))"
    control("sql", "cinder", "-e", f"{outdate} WHERE volume_id = '{volume}'")
    CONNECTOR.write_text(json.dumps(connector | {"initiator": "iqn.2027-01.test:new"}))
    assert refresh(server, volume) == (0, "")
    ((attachment, stored),) = list_attachments(volume).items()
    assert (attachment in before, stored["initiator"]) == (False, "iqn.2027-01.test:new")
    shown = json.loads(control("on", "controller", *MANAGE, "show", server.id, volume, "--connection_info", "--json"))
    assert (shown["attachment_id"], "6790" in shown["ports"]) == (attachment, False)
    assert volume in virsh(server.host, "domblklist", server.domain)
    actions = project.member.compute.get(f"{server.path}/os-instance-actions")["instanceActions"]
    assert (actions[0]["action"], actions[0]["message"]) == ("refresh_volume_attachment", None)
    assert_no_leftovers(project)
    server.act("os-start")
    assert server.booted().checksum() == checksum


def test_an_attachment_that_cinder_has_lost_is_replaced(project, guest):
    server, volume = guest
    lose = f"UPDATE volume_attachment SET deleted = 1 WHERE volume_id = '{volume}'"
    free = f"UPDATE volumes SET status = 'available', attach_status = 'detached' WHERE id = '{volume}'"
    control("sql", "cinder", "-e", f"{lose}; {free}")
    assert refresh(server, volume) == (0, "")


def test_the_refresh_ends_although_the_command_the_conductor_and_the_agent_are_killed(project, guest):
    server, volume = guest
    before = list_attachments(volume)
    with stopped("cinder-volume"):  # which holds the workflow at the deletion of the old attachment
        with stopped(f"kn-agent{server.host[-1]}"):
            command = begin_refresh(server, volume)
            wait_long(lambda: get_task(server))
            command.kill()
            finish(command)
        wait_long(lambda: len(list_attachments(volume)) == 2)
        with stopped("kn-conductor"), pytest.raises(Refused, match=": 409 "):
            server.act("os-start")
    server.becomes("SHUTOFF")
    assert list_attachments(volume).keys().isdisjoint(before)


def test_a_refresh_without_cinder_fails_and_leaves_the_attachment(project, guest):
    server, volume = guest
    before = list_attachments(volume)
    log = ETC.with_name("log") / "kn-conductor.log"
    seen = len(log.read_text())
    with stopped("cinder"):
        command = begin_refresh(server, volume)
        wait_long(lambda: "undo of reserve in refresh_volume" in log.read_text()[seen:])
    code, message = finish(command)
    assert (code, "volume service" in message) == (1, True), message
    assert (list_attachments(volume), get_task(server)) == (before, None)
    assert volume in virsh(server.host, "domblklist", server.domain)


def test_a_volume_that_is_being_backed_up_is_refused_and_keeps_its_status(project, guest):
    server, volume = guest
    before, set_status = list_attachments(volume), f"UPDATE volumes SET status = '{{}}' WHERE id = '{volume}'"
    control("sql", "cinder", "-e", set_status.format("backing-up"))
    try:
        code, message = refresh(server, volume)
        assert (code, "backing-up" in message, project.volume(volume)["status"]) == (1, True, "backing-up"), message
    finally:
        control("sql", "cinder", "-e", set_status.format("in-use"))
    assert list_attachments(volume) == before
