from __future__ import annotations

import json
import re
import signal
import socket
import stat
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from kilonova.cmd.support.state_dir import format_down_command

pytestmark = pytest.mark.integration
Run = Callable[..., subprocess.CompletedProcess[str]]
Start = Callable[..., "subprocess.Popen[str]"]


def one_sentence(result: subprocess.CompletedProcess[str]) -> str:
    """Return a failed command's error message, which must be exactly one line on standard error."""
    assert (result.returncode, result.stdout) == (1, ""), result.stderr
    assert result.stderr.startswith("kilonova: ")
    assert result.stderr.count("\n") == 1
    return result.stderr


def until_ready(process: subprocess.Popen[str]) -> list[str]:
    assert process.stdout
    lines = []
    for line in process.stdout:
        lines.append(line)
        if line.startswith("ready"):
            return lines
    raise AssertionError("".join(lines) + (process.stderr.read() if process.stderr else ""))


def test_a_detached_cloud_runs_until_it_is_told_to_stop(kilonova: Run, tmp_path: Path) -> None:
    up = kilonova("up", "--port", "0", "--detach")
    assert (up.returncode, up.stderr) == (0, "")
    assert up.stdout.splitlines()[-1].startswith("ready")

    status = kilonova("status", "-f", "json")
    facts = json.loads(status.stdout)
    assert (status.returncode, facts["state"], facts["hosts"], facts["servers"]) == (0, "ready", 4, 3)
    assert facts["url"] in up.stdout

    assert kilonova("down").returncode == 0
    assert (tmp_path / "data/kilonova/stopped").read_text() == "cleanly"
    assert json.loads(kilonova("status", "-f", "json").stdout)["state"] == "stopped"
    assert kilonova("status").returncode == 3
    assert kilonova("down").returncode == 0


def test_the_state_is_in_the_data_directory_and_its_secrets_are_the_owners(kilonova: Run, tmp_path: Path) -> None:
    kilonova("up", "--port", "0", "--detach", "--admin-password", "hunter2")
    place = tmp_path / "data/kilonova"
    for name in ("secrets.json", "clouds.yaml", "openrc"):
        assert stat.S_IMODE((place / name).stat().st_mode) == 0o600, name
    assert json.loads((place / "secrets.json").read_text())["admin_password"] == "hunter2"
    clouds = yaml.safe_load((place / "clouds.yaml").read_text())["clouds"]
    assert clouds.keys() == {"kilonova", "kilonova-admin", "kilonova-system-admin"}
    assert clouds["kilonova-system-admin"]["auth"]["system_scope"] == "all"
    assert clouds["kilonova-admin"]["auth"]["password"] == "hunter2"
    echo = f"unset NO_PROXY; . {place}/openrc && echo $OS_PASSWORD $NO_PROXY"
    read = subprocess.check_output(["sh", "-c", echo], text=True)
    assert read.split() == [clouds["kilonova"]["auth"]["password"], "127.0.0.1"]


def test_listening_on_all_addresses_prints_the_catalog_address(kilonova: Run) -> None:
    assert "all addresses" not in kilonova("up", "--port", "0", "--detach").stdout
    kilonova("down")
    out = kilonova("up", "--host", "0.0.0.0", "--port", "0", "--detach").stdout
    assert "It listens on all addresses, and its catalogue says 127.0.0.1" in out


def test_status_goes_past_a_proxy(kilonova: Run) -> None:
    behind = {"http_proxy": "http://127.0.0.1:9", "no_proxy": "example.org"}
    kilonova("up", "--port", "0", "--detach", **behind)
    assert kilonova("status", **behind).returncode == 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_stops_it_cleanly(foreground: Start, tmp_path: Path, number: int) -> None:
    process = foreground("up", "--port", "0")
    until_ready(process)
    process.send_signal(number)
    assert process.wait(60) == 0
    assert (tmp_path / "data/kilonova/stopped").exists()
    assert not (tmp_path / "data/kilonova/process.json").exists()


def test_the_banner_is_one_write_so_that_head_cannot_end_the_cloud(foreground, environment):
    environment["PYTHONUNBUFFERED"] = "1"
    reader, writer = socket.socketpair(type=socket.SOCK_SEQPACKET)  # each write is one message
    with reader, writer:
        foreground("up", "--port", "0", stdout=writer)
        writer.close()
        assert re.fullmatch(r"(.*\n){3,}ready.*\n", reader.recv(2**16).decode())


def test_a_taken_port_is_refused_before_anything_is_made(kilonova: Run, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        for detach in ((), ("--detach",)):
            assert f"Port {port} of 127.0.0.1 is taken" in one_sentence(kilonova("up", "--port", str(port), *detach))
    assert not (tmp_path / "data").exists()


def test_a_state_directory_in_use_is_refused(kilonova: Run) -> None:
    kilonova("up", "--port", "0", "--detach")
    for arguments in ((), ("--fresh",), ("--detach", "--seed=1")):
        said = one_sentence(kilonova("up", "--port", "0", *arguments))
        assert re.search(r"in use by process \d+ at http://127.0.0.1:\d+", said)
    assert kilonova("status").returncode == 0


def test_the_command_that_stops_a_cloud_names_its_directory_unless_that_is_the_default_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    assert format_down_command(tmp_path / "kilonova") == "kilonova down"
    assert format_down_command(Path("/other one")) == "kilonova down --state-dir '/other one'"


def test_state_of_a_newer_version_is_refused_and_left_alone(kilonova: Run, tmp_path: Path) -> None:
    tmp_path.joinpath("state.json").write_text('{"format": 999, "program": "9.9"}')
    said = one_sentence(kilonova("up", "--port", "0", "--state-dir", str(tmp_path)))
    assert "written by Kilonova 9.9" in said
    assert {entry.name for entry in tmp_path.iterdir()} == {"state.json", "lock"}


def test_a_directory_that_something_else_made_is_refused_even_when_fresh(kilonova: Run, tmp_path: Path) -> None:
    tmp_path.joinpath("thesis.txt").write_text("years of work")
    said = one_sentence(kilonova("up", "--port", "0", "--state-dir", str(tmp_path), "--fresh"))
    assert "no Kilonova state" in said
    assert {entry.name for entry in tmp_path.iterdir()} == {"thesis.txt"}


def test_a_second_start_keeps_passwords_and_sizes_and_refuses_other_networks(kilonova: Run, tmp_path: Path) -> None:
    place = tmp_path / "data/kilonova"
    kilonova("up", "--port", "0", "--detach", "--hosts", "7", "--private-cidr", "127.100.0.0/16")
    first = (place / "secrets.json").read_text()
    kilonova("down")
    said = one_sentence(kilonova("up", "--port", "0", "--private-cidr", "127.101.0.0/16"))
    assert "was created with --private-cidr 127.100.0.0/16" in said
    assert "7 simulated hypervisors" in kilonova("up", "--port", "0", "--detach").stdout
    assert (place / "secrets.json").read_text() == first


def test_fresh_forgets_everything(kilonova: Run, tmp_path: Path) -> None:
    place = tmp_path / "data/kilonova"
    kilonova("up", "--port", "0", "--detach", "--private-cidr", "127.100.0.0/16")
    first = (place / "secrets.json").read_text()
    kilonova("down")
    (place / "client/bin").mkdir(parents=True)
    up = kilonova("up", "--port", "0", "--detach", "--fresh", "--private-cidr", "127.101.0.0/16")
    assert up.returncode == 0
    assert (place / "client/bin").is_dir(), "the environment that `up` said how to make is no part of the cloud"
    assert not (place / "stopped").exists()
    assert (place / "secrets.json").read_text() != first


def test_a_killed_cloud_is_not_taken_for_a_running_one(foreground: Start, kilonova: Run) -> None:
    process = foreground("up", "--port", "0")
    until_ready(process)
    process.kill()
    process.wait()
    assert kilonova("status").returncode == 3
    assert kilonova("up", "--port", "0", "--detach").returncode == 0


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("--config-file", "/nowhere/kilonova.conf"), "no such file"),
        (("--host", "no..host"), "cannot listen"),
        (("--host", "192.0.2.1"), "cannot assign requested address"),
        (("--private-cidr", "127.9.0.0/16", "--public-cidr", "127.9.4.0/24"), "overlap"),
        (("--state-dir", "/proc/kilonova"), "state directory /proc/kilonova cannot be used"),
        (("--state-dir", "/etc/hostname"), "cannot be used"),
    ],
)
def test_what_cannot_work_is_said_in_one_sentence(kilonova: Run, arguments: tuple[str, ...], said: str) -> None:
    assert said in one_sentence(kilonova("up", "--port", "0", *arguments))


@pytest.mark.parametrize(
    "arguments",
    [
        ("--port", "65536"),
        ("--port", "-1"),
        ("--port", "http"),
        ("--hosts", "0"),
        ("--hosts", "-5"),
        ("--private-cidr", "10.0.0.1/8"),
        ("--private-cidr", "fd00::/64"),
        ("--public-cidr", "10.0.0.0/31"),
        ("--admin-password", ""),
        ("--no-such-option",),
    ],
)
def test_wrong_usage_makes_nothing(kilonova: Run, tmp_path: Path, arguments: tuple[str, ...]) -> None:
    result = kilonova("up", *arguments)
    assert (result.returncode, result.stdout) == (2, "")
    assert not (tmp_path / "data").exists()


def test_the_restart_hint_has_the_configuration(kilonova, tmp_path):
    (file := tmp_path / "my.conf").write_text("[quota]\ncores = 1\n")
    kilonova("up", "--detach", "--port", "0", "--tls", "--config-file", str(file))
    assert f"To start it again: kilonova up --port 0 --tls --config-file {file}\n" in kilonova("down").stdout


def test_a_second_detached_start_succeeds_only_if_it_asks_for_the_running_cloud(kilonova: Run, tmp_path: Path) -> None:
    (config := tmp_path / "a.conf").write_text("[DEFAULT]\n")
    (tmp_path / "cloud.yaml").write_text("zones: [a]")
    same = ("up", "-d", "--port", "0", "--config-file", str(config))
    first = kilonova(*same, "--hosts", "2")
    url = re.search(r"http://\S+", first.stdout)[0]
    for options in ((), ("--hosts", "2", "--guests", "simulated", "--port", url.rpartition(":")[2])):
        again = kilonova(*same, *options)
        assert (again.returncode, url in again.stdout, again.stdout.splitlines()[-1]) == (0, True, "ready")
    assert "differs" not in one_sentence(kilonova(*same, "--fresh"))
    config.write_text("[DEFAULT]\ndebug = true\n")
    others = ("--hosts=3", "--admin-password=other", "--seed=1", "--tls", f"--cloud-file={tmp_path}/cloud.yaml")
    said = one_sentence(kilonova(*same, *others, "--port=1"))
    assert "differs in --hosts, --admin-password, --seed, --config-file, --tls, --port, --cloud-file: stop" in said
