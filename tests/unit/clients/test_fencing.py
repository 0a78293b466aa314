"""The fencing file, the programs that it names, and the check of a host. All addresses are on loopback."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from kilonova.clients.fencing import FencingFailed, FileFencing
from tests.support.waiting import wait_until


@pytest.fixture
def fencing(tmp_path):
    def create(text, **options):
        (tmp_path / "fencing.yaml").write_text(text)
        return FileFencing(str(tmp_path / "fencing.yaml"), **options)

    return create


@pytest.fixture
def script(tmp_path):
    def write(text):
        (path := tmp_path / "fence_test").write_text(f"#!/bin/sh\ncd {tmp_path}\n{text}\n")
        path.chmod(0o700)
        return path

    return write


@pytest.mark.integration
def test_an_agent_reads_its_options_and_a_command_gets_its_arguments_unchanged(fencing, script, tmp_path):
    program = script('cat >>seen; for word; do echo "[$word]"; done >>seen')
    devices = fencing(f"""
        hosts:
          - name: "c*"
            fence: [{{command: [/bin/false, "{{host}}"]}}]
          - name: c1
            fence:
              - {{agent: {program}, options: {{ip: "{{host}}-bmc", password: 010, lanplus: yes}}}}
              - command: [{program}, "$(id) {{host}}; x"]
    """).list_devices("c1")
    for device in devices:
        device.power_off()
    seen = (tmp_path / "seen").read_text().splitlines()
    assert seen == ["ip=c1-bmc", "password=010", "lanplus=yes", "action=off", "[$(id) c1; x]"]


@pytest.mark.integration
def test_a_failure_is_reported_without_the_password(fencing, script):
    program = script("cat; printf '\\033[2J'; exit 1")
    (device,) = fencing(
        f"hosts: [{{name: a, fence: [{{agent: {program}, options: {{password: hush}}}}]}}]"
    ).list_devices("a")
    with pytest.raises(FencingFailed) as caught:
        device.power_off()
    assert caught.value.text == "fence_test has failed with exit code 1: password=*** action=off \\x1b[2J."
    assert "hush" not in repr(device)


@pytest.mark.integration
def test_a_device_that_hangs_is_killed_with_its_children(fencing, script, tmp_path):
    program = script("sleep 600 & echo $! >child; wait")
    (device,) = fencing(f"hosts: [{{name: a, fence: [{{command: [{program}]}}]}}]", fence_timeout=1).list_devices("a")
    with pytest.raises(FencingFailed, match="has not finished in 1 seconds"):
        device.power_off()
    wait_until_ended(tmp_path / "child")


def wait_until_ended(pid_file):
    def has_ended():
        try:
            return not Path(f"/proc/{pid_file.read_text().strip()}/cmdline").read_bytes()
        except OSError:
            return True

    wait_until(has_ended)


@pytest.mark.integration
def test_a_device_ends_with_a_conductor_that_is_killed(script, tmp_path):
    program, child = script("sleep 600 & echo $! >new; mv new child; wait"), tmp_path / "child"
    code = f"from kilonova.clients.fencing import Program; Program(({str(program)!r},), 600).power_off()"
    with subprocess.Popen([sys.executable, "-c", code]) as conductor:
        try:
            wait_until(child.exists)
        finally:
            conductor.kill()
    wait_until_ended(child)


@pytest.mark.parametrize("host", ["-rf", "a\naction=on", "a b"])
def test_a_host_cannot_inject_options_through_its_name(fencing, host):
    with pytest.raises(FencingFailed, match="not plain"):
        fencing('hosts: [{name: "*", fence: [{command: [/bin/true, "{host}"]}]}]').list_devices(host)


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ("{name: a, fence: [{options: {ip: x}}]}", "either an agent or a command"),
        ("{name: a, fence: [{agent: x, command: [y]}]}", "either an agent or a command"),
        ("{name: a, fence: [{command: [y], options: {ip: x}}]}", "options are for an agent"),
        ("{name: a, fence: [{agent: x, status_command: [y]}]}", "status_command is for a command"),
        ("{name: a, fence: [{agent: x, options: {action: reboot}}]}", "always switched off"),
        ('{name: a, fence: [{agent: x, options: {ip: "x\\naction=on"}}]}', "one line"),
        ("{name: a, fence: [{command: off.sh}]}", "command must be a list"),
        ("{name: a*, fence: [{agent: x, options: {ip: x}}]}", "would fence the wrong host"),
        ("{name: a, check: ['127.0.0.1:22']}", "without ports"),
        ("{name: a, fense: []}", "did you mean fence?"),
        ("{name: a, fence: [{command: [x, '{hostname}']}]}", "the only placeholder is {host}"),
        ("{name: first}", "first is already in line 2"),
    ],
)
def test_a_mistake_in_the_file_is_named_with_its_line(fencing, entry, cause):
    with pytest.raises(FencingFailed) as caught:
        fencing(f"hosts:\n- name: first\n- {entry}\n").load()
    assert ("fencing.yaml:3: " in caught.value.text, cause in caught.value.text) == (True, True), caught.value.text


@pytest.mark.integration
def test_a_host_that_accepts_or_refuses_a_connection_responds_and_one_that_times_out_does_not(fencing):
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server:
        checker = fencing(
            "hosts: [{name: b, check: [127.0.0.1]}]", check_ports=(server.getsockname()[1],), check_timeout=0.3
        )
        assert "127.0.0.1" in checker.check("a", "127.0.0.1")
        assert checker.check("a", "127.0.0.1") is None, "the full backlog drops further packets"
    assert "127.0.0.1" in checker.check("b", None)
    with pytest.raises(FencingFailed, match="no address"):
        checker.check("a", None)
