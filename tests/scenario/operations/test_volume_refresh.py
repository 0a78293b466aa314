"""`nova-manage volume_attachment refresh` and `get_connector`, beside a cloud whose conductor does the work."""

import json
from unittest import mock

import pytest

from kilonova.clients.volumes import HttpVolumes, VolumeUnusable
from kilonova.cmd import nova_manage
from kilonova.core import ids
from kilonova.virt.libvirt.storage import os_brick_volumes
from tests.support.cloud import start_cloud
from tests.support.resources import VOLUME, act, attach_volume, boot, volume, wait_for_latest_action

CONNECTOR = {"host": "sim-0001", "ip": "192.0.2.7", "initiator": "iqn.new"}


class Operator:
    """Runs the commands on the databases of a cloud that has one server with a volume."""

    def __init__(self, cloud, folder, capsys):
        self.cloud, self._capsys, self.err = cloud, capsys, ""
        self.config, self.connector = folder / "nova.conf", folder / "connector.json"
        self.config.write_text(f"[DEFAULT]\nstate_path = {cloud.directory}/databases\n")
        self.connector.write_text(json.dumps(CONNECTOR))
        self.server, self.volume = boot(cloud.demo), volume(cloud.demo)
        attach_volume(cloud.demo, self.server, self.volume)

    def run(self, *words, code=0):
        ended = nova_manage.run(["--config-file", str(self.config), "volume_attachment", *map(str, words)])
        out, self.err = self._capsys.readouterr()
        assert ended == code, out + self.err
        return out

    def refresh(self, code=0):
        return self.run("refresh", self.server["id"], self.volume, self.connector, code=code)

    def stop(self):
        act(self.cloud.demo, self.server, "os-stop", until="SHUTOFF")

    def get_attachment(self):
        """Return the id of the volume's only attachment, which the block device must name."""
        shown = self.cloud.admin.ok("GET", f"/volumes/{self.volume}", service=VOLUME)["volume"]
        stored = json.loads(self.run("show", self.server["id"], self.volume, "--json"))["attachment_id"]
        assert (shown["status"], [row["attachment_id"] for row in shown["attachments"]]) == ("in-use", [stored])
        return stored


@pytest.fixture
def operator(tmp_path, capsys):
    with start_cloud(tmp_path / "state", hosts=1) as cloud:
        yield Operator(cloud, tmp_path, capsys)


def spy_on_connectors(refused=None):
    update = HttpVolumes.update_attachment

    def connect(volumes, ctx, attachment, connector):
        if connector["initiator"] == refused:
            raise VolumeUnusable(volume="v", reason="the initiator is unknown")
        return update(volumes, ctx, attachment, connector)

    return mock.patch.object(HttpVolumes, "update_attachment", autospec=True, side_effect=connect)


def test_a_stopped_server_gets_a_new_attachment_with_the_given_connector(operator):
    operator.stop()
    before = operator.get_attachment()
    with spy_on_connectors() as update:
        assert (operator.refresh(), operator.err) == ("", "")
    assert [call.args[3] for call in update.call_args_list] == [CONNECTOR | {"mountpoint": "/dev/vdb"}]
    assert operator.get_attachment() != before
    assert wait_for_latest_action(operator.cloud.demo, operator.server)[0] == "refresh_volume_attachment"
    act(operator.cloud.demo, operator.server, "os-start", until="ACTIVE")


def test_after_a_connector_that_cinder_refuses_the_volume_has_the_hosts_own(operator):
    operator.stop()
    with spy_on_connectors(refused="iqn.new"):
        operator.refresh(1)
    assert "the initiator is unknown" in operator.err
    operator.get_attachment()
    act(operator.cloud.demo, operator.server, "os-start", until="ACTIVE")


def test_an_attachment_that_could_not_be_replaced_is_left_alone(operator):
    operator.stop()
    before, refusal = operator.get_attachment(), VolumeUnusable(volume="v", reason="it is backing-up")
    with (
        mock.patch.object(HttpVolumes, "create_attachment", side_effect=refusal),
        mock.patch.object(HttpVolumes, "complete_attachment") as complete,
    ):
        operator.refresh(1)
    assert (operator.get_attachment(), complete.called) == (before, False)


def test_an_attachment_that_cinder_cannot_delete_stays_in_use(operator):
    operator.stop()
    before, delete = operator.get_attachment(), HttpVolumes.delete_attachment

    def refuse_connected(volumes, ctx, attachment):
        if attachment == before:
            raise VolumeUnusable(volume="v", reason="its backend is down")
        return delete(volumes, ctx, attachment)

    with mock.patch.object(HttpVolumes, "delete_attachment", refuse_connected):
        operator.refresh(1)
    assert "its backend is down" in operator.err
    assert operator.get_attachment() == before
    act(operator.cloud.demo, operator.server, "os-start", until="ACTIVE")


def test_a_connector_file_may_come_from_windows_and_its_mistakes_are_named(operator):
    operator.stop()
    for encoding in ("utf-8-sig", "utf-16"):
        operator.connector.write_text(json.dumps(CONNECTOR, indent=1), encoding, newline="\r\n")
        operator.refresh()
    for data, cause in (
        (b"", "the file is empty"),
        (b'{\n"host": "sim-0001",\n}', "line 2: this is not valid JSON: a comma follows the last item"),
        (b'{"host": "sim-0001", "ip": "\\ud800"}', "not valid JSON"),
        (b'{"host": "caf\xe9"}', "neither UTF-8 nor UTF-16"),
        (b"[" * 100_000, "nested too deeply"),
    ):
        operator.connector.write_bytes(data)
        operator.refresh(3)
        assert cause in operator.err


def test_the_server_cannot_start_until_a_conductor_has_finished_what_the_command_left(operator):
    operator.stop()
    before = operator.get_attachment()
    with mock.patch("kilonova.core.concurrency.host_waits.poll", return_value=None):
        operator.refresh(1)
    assert "A conductor continues" in operator.err
    operator.cloud.demo.refused(409, "POST", f"/servers/{operator.server['id']}/action", {"os-start": None})
    operator.cloud.advance(5)
    assert operator.get_attachment() != before


def test_refusals_have_novas_exit_codes_and_change_nothing(operator, tmp_path):
    server, before = operator.server["id"], operator.get_attachment()
    operator.run("refresh", server, operator.volume, tmp_path / "none", code=2)
    operator.run("refresh", server, operator.volume, tmp_path, code=3)
    operator.run("refresh", ids.new_uuid(), operator.volume, operator.connector, code=4)
    operator.refresh(5)
    operator.run("refresh", server, ids.new_uuid(), operator.connector, code=6)
    operator.stop()
    for text, code in (("+---+", 3), ("[]", 3), ("{}", 3), ('{"host": "sim-0002"}', 7)):
        operator.connector.write_text(text)
        operator.refresh(code)
    assert operator.get_attachment() == before


def test_the_connector_is_printed_without_a_database_or_libvirt(tmp_path, capsys, monkeypatch):
    config = tmp_path / "nova.conf"
    config.write_text(f"[DEFAULT]\nhost = node1\nmy_block_storage_ip = 192.0.2.7\nstate_path = {tmp_path}/state\n")
    words = ["--config-file", str(config), "volume_attachment", "get_connector"]
    properties = mock.Mock(side_effect=[{"initiator": "iqn.a"}, {}, OSError("os-brick failed")])
    monkeypatch.setattr(os_brick_volumes, "get_connector_properties", properties)
    assert nova_manage.run([*words, "--json"]) == 0
    printed = json.loads(capsys.readouterr().out)
    assert (printed["host"], printed["ip"], printed["initiator"]) == ("node1", "192.0.2.7", "iqn.a")
    assert (nova_manage.run(words), nova_manage.run(words)) == (0, 1)
    out, err = capsys.readouterr()
    assert "| host      | node1 " in out
    assert err == "nova-manage: The connector of this host could not be read: os-brick failed.\n"
    assert not (tmp_path / "state").exists()
