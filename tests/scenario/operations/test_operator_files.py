"""`kilonova up` with an operator's files, and the commands that work beside it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kilonova.cmd.main import main
from tests.support.cloud_process import NETWORKS, CloudProcess, call, login
from tests.support.waiting import wait_until

CONFIG = """[DEFAULT]
compute_driver = fake.FakeDriver
use_journal = true
record = file
ignored_options = record
state_path = /var/lib/nova
transport_url = rabbit://127.0.0.1:1/
[libvirt]
images_type = lvm
[quota]
coers = 1
[oslo_policy]
policy_file = policy.yaml
[placement_database]
connection = sqlite:///{folder}/elsewhere.db
[keystone_authtoken]
memcache_security_strategy = ENCRYPT
memcache_secret_key = secret
memcached_servers = 127.0.0.1:1
[pci]
device_spec = {{"vendor_id": "1af4"}}
device_spec = {{"vendor_id": "10de"}}
[simulated]
pci_devices = gpu:1
"""


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    folder = tmp_path_factory.mktemp("operator")
    (folder / "nova.conf").write_text(CONFIG.format(folder=folder))
    (folder / "policy.yaml").write_text('"os_compute_api:server:create": "!"\n')
    command = CloudProcess(folder / "state$x")
    try:
        command.lines = command.up(*NETWORKS, "--config-file", str(folder / "nova.conf"))
        assert command.lines, command.said()
        yield command
    finally:
        command.close()


@pytest.fixture(autouse=True)
def no_other_cloud(monkeypatch):
    for name in [name for name in os.environ if name.startswith(("OS_", "KILONOVA_STATE"))]:
        monkeypatch.delenv(name)


@pytest.mark.integration
def test_the_terminal_shows_what_has_no_effect(cloud):
    text = "\n".join(cloud.lines).replace(f"{cloud.state_dir.parent}/", "")
    assert "Warning: nova.conf:9: [libvirt] images_type = lvm is not supported" in text
    assert "Warning: nova.conf:11: [quota] coers is unknown" in text
    assert 'Warning: nova.conf:21: [pci] device_spec {"vendor_id":"1af4"} matches no device' in text
    assert text.count("Warning: policy.yaml:1: The rule os_compute_api:server:create is unknown") == 1
    unused = "[DEFAULT] record, [DEFAULT] state_path, [DEFAULT] transport_url, [keystone_"
    assert f"Note: These options have no effect here: {unused}" in text
    assert cloud.said() == ""


@pytest.mark.integration
@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("[vnc]\nauth_schemes = vencrypt", "[vnc] auth_schemes = vencrypt needs [vnc] vencrypt_ca_certs"),
        ("[oslo_policy]\npolicy_file = none.yaml", "[oslo_policy] policy_file names none.yaml, which does not exist"),
        ("[DEFAULT]\nreserved_huge_pages = node:0,size:2MB,count:many", "[DEFAULT] reserved_huge_pages node:0,"),
        ("[compute]\ncpu_shared_set = 0-3;5", "[compute] cpu_shared_set cannot be used"),
        (
            "[DEFAULT]\ntransport_url = rabbit://127.0.0.1:x/\n[oslo_messaging_notifications]\ndriver = messagingv2",
            "transport_url cannot be used",
        ),
    ],
)
def test_a_cloud_that_cannot_start_gives_the_line(tmp_path, text, cause):
    (tmp_path / "nova.conf").write_text(text)
    words = ["up", "--detach", "--port", "0", "--state-dir", "state", "--config-file", "nova.conf"]
    done = subprocess.run(
        [sys.executable, "-m", "kilonova.cmd.main", *words], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert f"nova.conf:2: {cause}" in done.stderr


@pytest.mark.integration
def test_placement_audit_finds_the_database_of_the_running_cloud(cloud, monkeypatch, cli):
    monkeypatch.setenv("KILONOVA_STATE_DIR", str(cloud.state_dir))
    assert "Consumers were compared with" in cli(["placement", "audit"]).err
    file = str(cloud.state_dir.parent / "nova.conf")
    assert main(["placement", "audit", "--state-dir", str(cloud.state_dir), "--config-file", file]) == 0
    assert not (cloud.state_dir / "databases/placement.db").exists()


@pytest.mark.parametrize("action", ["audit", "heal", "status"])
def test_placement_commands_create_no_database(tmp_path, capsys, action):
    (tmp_path / "a.conf").write_text(f"[DEFAULT]\nstate_path = {tmp_path}/state\n")
    assert main(["placement", action, "--config-file", str(tmp_path / "a.conf")]) == 2
    assert "There is no Placement database" in capsys.readouterr().err
    assert not (tmp_path / "state").exists()


@pytest.mark.integration
def test_commands_take_the_name_of_a_server(cloud, cli):
    token, urls = login(cloud.cloud("kilonova"))
    image = call(f"{urls['image']}/v2/images", token=token)[1]["images"][0]["id"]
    request = {"server": {"name": "web 1", "flavorRef": "1", "imageRef": image}}
    url = f"{urls['compute']}/servers/" + call(f"{urls['compute']}/servers", request, token)[1]["server"]["id"]
    wait_until(lambda: call(url, token=token)[1]["server"]["status"] == "ACTIVE")
    here = ["--state-dir", str(cloud.state_dir)]
    assert json.loads(cli(["simulate", "--server", "web 1", "-f", "json", *here]).out)["outcome"] == "placed"
    assert main(["capacity", "--server", "web 1", *here]) == 0
    assert main(["guest", "web 1", "pause", *here]) == 0
    wait_until(lambda: call(url, token=token)[1]["server"]["status"] == "PAUSED")
    assert cli(["guest", "web", "pause", *here], code=1).err == "kilonova: There is no server with the name web.\n"


def test_the_files_of_the_embedded_services_are_backed_up_and_restored(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "umask", lambda _mask: 0)
    Path("embedded/images").mkdir(parents=True)
    Path("embedded/images/one").write_text("data")
    assert main(["backup", "--files-only", "copy", "--state-dir", "embedded"]) == 0
    assert main(["restore", "copy", "--state-dir", "new"]) == 0
    assert Path("new/images/one").read_text() == "data"
    assert main(["backup", "--files-only", "other", "--state-dir", "copy/images"]) == 1


def test_nova_manage_reads_a_configuration_directory(tmp_path):
    from kilonova.cmd.nova_manage import run

    for name in ("2", "1"):
        (tmp_path / f"{name}.conf").write_text(f"[api_database]\nconnection = sqlite:///{tmp_path}/{name}.db\n")
    assert run(["--config-dir", str(tmp_path), "api_db", "sync"]) == 0
    assert [path.name for path in tmp_path.glob("*.db")] == ["2.db"]
    assert run(["--config-dir", str(tmp_path / "none"), "api_db", "sync"]) == 127
