"""The rootless namespace survives the death of its processes, is isolated, and leaves nothing behind."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import sys
from pathlib import Path

import pytest

from kilonova.rootless import machine_probe, processes, uplink
from kilonova.rootless.client import NEW_NAMESPACES, NamespaceError, RootlessNamespace
from kilonova.rootless.paths import get_search_path
from tests.guests.cloud import output, wait_long


@pytest.mark.parametrize("victims", ["keeper", "uplink", "anchor daemon", "keeper anchor uplink"])
def test_only_killed_processes_are_started_again(rootless: RootlessNamespace, victims: str) -> None:
    if "tenant" not in rootless.run(["ip", "netns"]):
        rootless.run(["ip", "netns", "add", "tenant"])
        rootless.ensure_daemon("daemon", ["sleep", "infinity"], netns="tenant")
    before, identity = rootless.get_pids(), rootless.get_identity()
    for name in victims.split():
        os.kill(before[name], signal.SIGKILL)

    def replaced() -> set[str]:
        rootless.repair()
        return {name for name, pid in rootless.get_pids().items() if pid != before[name]}

    wait_long(lambda: replaced() == set(victims.split()), explain=replaced)
    assert rootless.get_identity() == identity
    assert uplink.DEVICE in rootless.run(["ip", "route", "show", "default"])
    assert uplink.DEVICE not in rootless.run(["ip", "link"], netns="tenant")


def test_a_daemon_is_replaced_only_by_a_different_one(rootless: RootlessNamespace) -> None:
    pids = []
    for seconds in ("600", "600", "700"):
        rootless.ensure_daemon("sleeper", ["sleep", seconds])
        pids.append(rootless.list_daemons()["sleeper"])
    rootless.stop_daemon("sleeper")
    assert pids[0] == pids[1] != pids[2]
    assert not any(map(processes.find, pids))


def test_a_program_that_fails_is_quoted(rootless: RootlessNamespace) -> None:
    with pytest.raises(NamespaceError, match="code 3: no luck"):
        rootless.run(["sh", "-c", "cat >&2; exit 3"], input="no luck")


@pytest.mark.parametrize(
    ("listening", "tried"),
    [("127.0.0.1", uplink.GATEWAY), ("127.0.0.1", uplink.NAME_SERVER), ("127.0.0.2", "127.0.0.2")],
)
def test_the_loopback_of_the_machine_is_out_of_reach(rootless: RootlessNamespace, listening: str, tried: str) -> None:
    with socket.create_server((listening, 0)) as server, pytest.raises(NamespaceError):
        rootless.connect((tried, server.getsockname()[1]), timeout=1)


def test_a_namespace_ends_with_its_directory_and_spares_other_namespaces(
    rootless: RootlessNamespace, tmp_path: Path
) -> None:
    neighbours, other = rootless.get_pids(), RootlessNamespace(tmp_path / "yard").open()
    pids = other.get_pids().values()
    shutil.rmtree(other.directory)
    wait_long(lambda: not any(map(processes.find, pids)))
    assert not other.runtime_dir.exists()
    assert rootless.get_pids() == neighbours


@pytest.mark.usefixtures("rootless")
def test_the_uplink_starts_off_line_and_follows_the_machine_to_other_networks(tmp_path: Path) -> None:
    laptop = [*NEW_NAMESPACES, "env", f"PATH={get_search_path()}"]
    output([*laptop, sys.executable, "-m", "tests.guests.travelling_laptop", tmp_path])


@pytest.mark.usefixtures("rootless")
def test_the_probe_tells_an_accelerator_that_boots_from_one_that_does_not() -> None:
    assert machine_probe.can_boot("tcg")
    assert not machine_probe.can_boot("hvf")
