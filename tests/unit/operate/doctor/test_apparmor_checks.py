"""`kilonova doctor` checks AppArmor's rules by their effect, with a fake kernel and a fake apparmor_parser."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from kilonova.operate.doctor.host import apparmor_policy
from tests.support.doctor import assert_named
from tests.unit.operate.doctor import fake_host
from tools.distribution import ROOT

pytestmark = pytest.mark.integration
host = fake_host.host

DISKS, VOLUMES, PAGES = (f"apparmor: {name}" for name in ("instances_path", "nfs_mount_point_base", "huge pages"))
HELPER, TEMPLATE = "apparmor.d/usr.lib.libvirt.virt-aa-helper", "apparmor.d/libvirt/TEMPLATE.qemu"
VARIABLES = '##included <tunables/global>\n@{sys}=/sys/\n@{nodes} = "@{sys}/devices/system/node"\n@{nodes}+=/other\n'


def profile(rules):
    return f"{VARIABLES}profile name /usr/{{lib,lib64}}/x flags=(attach_disconnected) {{\n  capability,\n{rules}\n}}\n"


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ((ROOT / "examples/apparmor/kilonova-qemu").read_text(), True),
        ("@{sys}/devices/system/node/*/cpumap r,", True),
        ("@{nodes}/node?/{meminfo,cpu{list,map}} rk, # why", True),
        ('audit allow file r "/sys/**",', True),
        ("/a r, /sys/devices/**\n  r ,", True),
        ("file,", True),
        ("profile child {\n /a r,\n }\n signal (send, receive) peer=x,\n /sys/** r,", True),
        ("", False),
        ("#/sys/** r,", False),
        ("/sys/** w,", False),
        ("/sys/*/cpumap r,", False),
        ("/sys/devices/system/node/node[^1]/cpumap r,", False),
        ("/sys/devices/system/node/node1/ r,", False),
        ("owner /sys/** r,", False),
        ("/sys/** r,\n deny /**/cpumap r,", False),
        ("profile child {\n /sys/** r,\n }", False),
        ("^hat{\n /a r,\n /sys/** r,\n }", False),
    ],
)
def test_a_rule_counts_by_its_effect(rules, expected):
    assert apparmor_policy.may_read(profile(rules), Path("/sys/devices/system/node/node1/cpumap")) == expected


@pytest.fixture
def kernel(host, monkeypatch):
    """The sources of the loaded profiles by name, which answer queries in the kernel's format."""
    loaded, replies = {}, {}

    def write(descriptor, query):
        command, name, path = query.decode().split("\0")
        assert (command, path[0]) == ("label", "\x02")
        if name not in loaded:
            raise FileNotFoundError
        allow = 0x44 if apparmor_policy.may_read(loaded[name], Path(path[1:])) else 0x40
        replies[descriptor] = f"allow 0x{allow:08x}\ndeny 0x00000000\naudit 0x00000000\nquiet 0x00000004\n".encode()

    fakes = {"write": write, "read": lambda descriptor, _: replies.pop(descriptor)}
    monkeypatch.setattr(apparmor_policy, "os", SimpleNamespace(**vars(os) | fakes))
    host.write("bin/apparmor_parser", '#!/bin/sh\n[ "$1" = --preprocess ] && cat "$2"\n').chmod(0o755)
    monkeypatch.setenv("PATH", f"{host.root}/bin:{os.environ['PATH']}")
    host.write("kernel/.access")
    host.write(HELPER, loaded.setdefault("virt-aa-helper", profile("/**/disk{,.*} r,")))
    host.write(TEMPLATE, profile(""))
    host.more = (
        "<secmodel><model>apparmor</model></secmodel><topology><cells><cell id='0'/><cell id='1'/></cells></topology>"
    )
    return loaded


def get_results(checks):
    return [checks[name]["result"] for name in (DISKS, VOLUMES, PAGES)]


def test_the_named_fixes_work_and_a_forgotten_reload_is_noticed(host, kernel):
    (host.root / "link").symlink_to(host.root / "real")
    changes = f"nfs_mount_point_base = {host.root}/link\n[DEFAULT]\ninstances_path = {host.root}/link/disks"
    checks = host.run(changes)
    assert get_results(checks) == ["failure", "warning", "warning"]
    disks, volumes, pages = (checks[name]["fix"].split("`")[1] for name in (DISKS, VOLUMES, PAGES))
    assert (disks, volumes) == (f"{host.root}/real/disks/_base/* r,", f"{host.root}/real/** r,")
    source = host.write(HELPER, profile(f"/**/disk{{,.*}} r,\n{disks}\n{volumes}")).read_text()
    host.write(TEMPLATE, profile(pages))
    assert host.run(changes)[DISKS]["fix"] == f"apparmor_parser -r {host.root / HELPER}"
    kernel["virt-aa-helper"] = source
    assert get_results(host.run(changes)) == ["success"] * 3


def test_the_example_rules_pass_only_for_the_paths_that_they_name(host, kernel):
    rules = (ROOT / "examples/apparmor/kilonova-virt-aa-helper").read_text()
    kernel["virt-aa-helper"] = profile(rules.replace("/var/lib", str(host.root)))
    assert get_results(host.run(f"[DEFAULT]\nstate_path = {host.root}/nova"))[:2] == ["success", "success"]
    assert get_results(host.run())[:2] == ["failure", "warning"]


def test_raw_disks_do_not_need_the_rules(host, kernel):
    assert_named(host.run("images_type = raw"), DISKS, "warning", "_base/* r,")


def test_each_numa_node_needs_the_rule(host, kernel):
    host.write(TEMPLATE, profile("/sys/devices/system/node/node0/cpumap r,"))
    assert "node1/cpumap" in host.run()[PAGES]["details"]


def test_a_helper_that_only_complains_or_is_not_confined_needs_no_rules(host, kernel):
    host.write("kernel/policy/profiles/virt-aa-helper.7/name", "virt-aa-helper\n")
    for mode, result in (("complain", "success"), ("enforce", "failure")):
        host.write("kernel/policy/profiles/virt-aa-helper.7/mode", f"{mode}\n")
        assert host.run()[DISKS]["result"] == result
    kernel.clear()
    assert host.run()[DISKS]["details"] == "virt-aa-helper is not confined"


def test_without_the_interface_of_the_kernel_the_files_decide(host, kernel):
    (host.root / "kernel/.access").unlink()
    assert host.run()[DISKS]["result"] == "failure"
    host.write(HELPER, profile(f"{host.root}/** r,"))
    assert host.run()[DISKS]["result"] == "success"
    (host.root / HELPER).unlink()
    assert_named(host.run(), DISKS, "warning", "where libvirtd runs")
