"""The AppArmor rules in examples/apparmor cover the paths of the driver, and the manual installs them."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.conf.load import load
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage import image_cache, shared_connections
from tests.unit.virt.libvirt.sample_domains import HOST
from tools.distribution import ROOT

HELPER, QEMU = (ROOT / "examples/apparmor" / name for name in ("kilonova-virt-aa-helper", "kilonova-qemu"))
GLOBS = {"**": ".*", "*": "[^/]*", "{": "(", ",": "|", "}": ")", ".": r"\."}
SERVER = "0123abcd-4567-4000-8000-000000000001"


def allows(rules: Path, path: Path | str) -> bool:
    lines = [line for line in rules.read_text().splitlines() if line and not line.startswith("#")]
    assert all(re.fullmatch(r"/\S+ r,", line) for line in lines), "the rules only allow reading"
    patterns = (re.sub(r"\*\*|[*{,}.]", lambda glob: GLOBS[glob[0]], line.split()[0]) for line in lines)
    return any(re.fullmatch(pattern, str(path)) for pattern in patterns)


@pytest.fixture(params=["example", "", "state_path = /var/lib/nova"])
def host(request, tmp_path):
    (own := tmp_path / "agent.conf").write_text(f"[DEFAULT]\n{request.param}\n")
    path = ROOT / "examples/config/libvirt-agent.conf" if request.param == "example" else own
    settings = LibvirtSettings.from_conf(load([path], warn=False))
    return replace(HOST, settings=settings, instances_path=Path(settings.instances_path))


def test_the_helper_may_read_each_file_of_a_backing_chain_and_qemu_only_those_of_its_guest(host):
    directory, mount = host.get_directory(SERVER), shared_connections.get_mount_point(host, "server:/export")
    disks = [
        image_cache.get_path(host, "0" * 40),
        directory.root_disk,
        *(directory.path / name for name in ("disk.rescue", "disk.eph0", "disk.backup.part")),
        mount / f"volume-{SERVER}",
        mount / f"volume-{SERVER}.{SERVER}",
    ]
    assert [path for path in disks if not allows(HELPER, path) or allows(QEMU, path)] == []
    assert not any(allows(HELPER, path) for path in (directory.tpm / "state", directory.console_log))


def test_qemu_may_read_the_cpus_of_a_numa_node_to_allocate_huge_pages():
    assert allows(QEMU, "/sys/devices/system/node/node10/cpumap")


@pytest.mark.parametrize(
    ("rules", "profile"), [(HELPER, "usr.lib.libvirt.virt-aa-helper"), (QEMU, "abstractions/libvirt-qemu")]
)
def test_the_manual_adds_the_rules_to_their_profiles(rules, profile):
    manual = (ROOT / "docs/deploy/libvirt-hosts.md").read_text()
    assert "install -m 0644 examples/apparmor/* /etc/apparmor.d/local/\n" in manual
    assert f"echo 'include <local/{rules.name}>' >> /etc/apparmor.d/local/{profile}\n" in manual
