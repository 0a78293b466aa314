"""`kilonova up` and `kilonova down` as real processes: client files, TLS, signals, restarts and errors."""

from __future__ import annotations

import ctypes
import json
import signal
import socket
import sqlite3
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from kilonova.cmd.support.admin_session import AdminSession, StoredPasswordRefused
from tests.support.cloud_process import NETWORKS, CloudProcess, call, login


@pytest.fixture
def command(tmp_path: Path) -> Iterator[CloudProcess]:
    made = CloudProcess(tmp_path / "state")
    yield made
    made.close()


def scoped(cloud: dict[str, Any]) -> dict[str, Any]:
    """Return a clouds.yaml entry with empty defaults for the keys that only project scope has."""
    return {**cloud, "auth": {"project_name": "", "project_domain_id": "", **cloud["auth"]}}


@pytest.mark.smoke
def test_from_nothing_to_a_cloud_that_each_client_file_opens_and_back(command: CloudProcess) -> None:
    command.start("--hosts", "2", *NETWORKS)
    url = command.url
    assert call(f"{url}/healthz")[1]["status"] == "ok"
    for name in ("kilonova", "kilonova-admin", "kilonova-system-admin"):
        token, endpoints = login(scoped(command.cloud(name)))
        assert token
        assert endpoints.keys() >= {"identity", "compute", "placement", "image", "network", "volumev3", "block-storage"}
    token, endpoints = login(command.cloud("kilonova-admin"))
    assert len(call(f"{endpoints['placement']}/resource_providers", token=token)[1]["resource_providers"]) == 2
    images = {image["name"] for image in call(f"{endpoints['image']}/v2/images", token=token)[1]["images"]}
    assert "cirros-0.6.3-x86_64-disk" in images
    assert command.stop() == 0
    assert command.said() == ""


@pytest.mark.integration
def test_with_tls_the_client_files_the_catalogue_and_the_other_commands_follow(command: CloudProcess) -> None:
    command.start("--tls", "--hosts", "1", *NETWORKS)
    cloud = command.cloud("kilonova")
    trusting = ssl.create_default_context(cafile=cloud["cacert"])
    _, endpoints = login(cloud, trusting)
    assert {urlsplit(url).scheme for url in endpoints.values()} == {"https"}
    links = call(endpoints["compute"], trusting=trusting)[1]["version"]["links"]
    assert links[0]["href"].startswith("https://")
    assert f"export OS_CACERT={cloud['cacert']}" in (command.state_dir / "openrc").read_text()
    assert "ready" in command.run("status")
    assert "Stopped the cloud at https://" in command.run("down")
    assert command.ended() == 0


@pytest.mark.integration
def test_a_socket_that_systemd_hands_over_is_served(command: CloudProcess) -> None:
    with socket.create_server(("127.0.0.1", 0)) as given:
        assert command.up("--hosts", "1", *NETWORKS, listening=given)[-1].startswith("ready"), command.said()
        url = command.url
        assert url == f"http://127.0.0.1:{given.getsockname()[1]}"
    assert call(f"{url}/healthz")[1]["status"] == "ok"
    assert command.stop() == 0


@pytest.mark.integration
def test_a_restart_on_another_port_finds_the_same_cloud_and_says_where_it_is_now(command: CloudProcess) -> None:
    command.up("--hosts", "1", *NETWORKS)
    token, before = login(command.cloud("kilonova"))
    networks = call(f"{before['network']}/v2.0/networks", token=token)[1]
    assert command.stop(signal.SIGINT) == 0
    command.up()
    token, after = login(command.cloud("kilonova"))
    assert call(f"{after['network']}/v2.0/networks", token=token)[1] == networks
    assert after.keys() == before.keys()
    assert after != before


@pytest.mark.integration
def test_a_signal_that_another_thread_receives_stops_it_as_well(command: CloudProcess) -> None:
    command.up("--hosts", "1", *NETWORKS)
    process = json.loads((command.state_dir / "process.json").read_text())["pid"]
    other = max(int(thread.name) for thread in Path(f"/proc/{process}/task").iterdir() if thread.name != str(process))
    assert ctypes.CDLL(None).tgkill(process, other, signal.SIGTERM) == 0
    assert command.ended() == 0


@pytest.mark.integration
def test_killed_without_warning_it_comes_up_again(command: CloudProcess) -> None:
    command.up("--hosts", "1", *NETWORKS)
    assert command.stop(signal.SIGKILL) == -signal.SIGKILL
    assert command.up()[-1].startswith("ready"), command.said()


@pytest.mark.integration
def test_ctrl_c_while_the_command_is_imported_prints_no_traceback():
    program = """
import signal
from kilonova.cmd import main
signal.signal(signal.SIGINT, signal.default_int_handler)
main.import_command = lambda name: signal.raise_signal(signal.SIGINT)
main.script()
"""
    done = subprocess.run([sys.executable, "-c", program, "up"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (-signal.SIGINT, "")


@pytest.mark.integration
def test_status_explains_that_the_password_of_admin_was_changed(command):
    command.start(*NETWORKS)
    admin = command.login("admin")
    (user,) = admin.get("/v3/users?name=admin", service="/identity")["users"]
    admin.ok("PATCH", f"/v3/users/{user['id']}", {"user": {"password": "another"}}, service="/identity")
    with pytest.raises(StoredPasswordRefused):
        AdminSession(command.state_dir)
    assert "restart the cloud with `kilonova up --admin-password`" in command.run("status")
    command.stop()
    command.start("--admin-password", "another")
    assert command.run("status").endswith("problems     none\n")


@pytest.mark.integration
def test_a_database_of_a_newer_version_is_refused_in_one_sentence(command: CloudProcess) -> None:
    command.up("--hosts", "1", *NETWORKS)
    command.stop()
    with sqlite3.connect(command.state_dir / "databases/cell1.db") as connection:
        connection.execute("UPDATE alembic_version SET version_num = '9999'")
    connection.close()
    assert command.up() == []
    assert command.ended() == 1
    assert command.said().count("\n") == 1
    assert "newer version" in command.said()


@pytest.mark.integration
def test_a_broken_configuration_file_is_refused_in_one_sentence(command: CloudProcess, tmp_path: Path) -> None:
    (tmp_path / "kilonova.conf").write_text("[api]\nmax_limit = many\n")
    assert command.up("--config-file", str(tmp_path / "kilonova.conf"), *NETWORKS) == []
    assert command.ended() == 1
    assert command.said().count("\n") == 1
    assert "max_limit" in command.said()
