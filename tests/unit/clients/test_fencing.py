"""The fencing file, the programs that it names, and the check of a host. All addresses are on loopback."""

import re
import socket
import subprocess
import sys
import traceback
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


def describe_failure(call):
    """Return all that a log could show of a call's error."""
    with pytest.raises(FencingFailed) as caught:
        call()
    return "".join(traceback.format_exception(caught.value))


@pytest.mark.integration
@pytest.mark.parametrize(
    "device",
    [
        "{agent: PROGRAM, options: {pwd: hush}}",
        "{command: [PROGRAM, hush], status_command: [PROGRAM, hush]}",
        "{command: [PROGRAM -p hush], status_command: [PROGRAM]}",
        "{command: [/bin/false], status_command: [ask hush]}",
        "{agent: fence_ipmilan -p hush}",
    ],
)
def test_a_failure_names_host_file_and_line_but_no_option_argument_or_output(fencing, script, device):
    program = script('text="$(cat) $*"; echo "$text"; echo "$text" | tr a-z A-Z; exit 1')
    (found,) = fencing(f"hosts:\n- name: a\n  fence: [{device.replace('PROGRAM', str(program))}]").list_devices("a")
    for text in map(describe_failure, (found.power_off, found.get_status)):
        assert re.search(r"\(host a, .*fencing.yaml:3\)", text), text
        assert "hush" not in (text + repr(found)).lower()


@pytest.mark.integration
def test_a_failed_status_query_never_advises_to_run_the_command_that_powers_off(fencing, script):
    devices = f"[{{command: [/bin/true], status_command: [{script('kill -9 $$')}]}}, {{agent: /bin/false}}]"
    command, agent = fencing(f"hosts:\n- name: a\n  fence: {devices}").list_devices("a")
    assert "has a status_command that was killed by signal 9. Run its status_" in describe_failure(command.get_status)
    assert "exit code 1. Run it with action=status by hand" in describe_failure(agent.get_status)


@pytest.mark.integration
@pytest.mark.skipif(not Path("/usr/sbin/fence_ipmilan").exists(), reason="needs Debian's package fence-agents")
def test_an_option_that_a_real_agent_does_not_know_is_named_by_its_line(fencing):
    with socket.socket(type=socket.SOCK_DGRAM) as bmc:
        bmc.bind(("127.0.0.1", 0))
        (device,) = fencing(f"""hosts:
          - name: a
            fence:
              - agent: fence_ipmilan
                options:
                  ip: 127.0.0.1
                  ipport: {bmc.getsockname()[1]}
                  username: hush
                  pwd: hush
                  verbose: 1
                  power_timeout: 1
        """).list_devices("a")
        text = describe_failure(device.power_off)
    assert ("does not know the option in line 9" in text, "hush" in text) == (True, False), text


@pytest.mark.parametrize(
    "device",
    [
        "{agent: x, options: {password:hush}}",
        "{agent: x, options: {password: a,hush}}",
        "{agent: x, options: {password hush: 1}}",
        "{agent: x, options: {a: b, hush: c, hush: d}}",
        "{agent: x, password=hush}",
        "{agent: x, options: {password: *hush}}",
        "{agent: x, options: {password: !hush!a b}}",
        "{agent: x, options: {password: !hush b}}",
        "{agent: x, options: {password: {hush: [a]}}}",
        '{agent: x, options: {password: "hush\\ud800"}}',
        '{agent: x, options: {password: "hush\\UFFFFFFFF"}}',
        '{command: [x, "hush\\0"]}',
    ],
)
def test_a_mistake_in_a_device_is_reported_without_its_text(fencing, device):
    text = describe_failure(fencing(f"hosts:\n- name: a\n  fence: [{device}]\n- name: b").load)
    assert ("fencing.yaml:3: " in text, "hush" in text) == (True, False), text
    assert "(host a)" in text or "not valid YAML" in text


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
        ("{name: first}", "already in line 2 (host first)"),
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
