"""The parts of the Debian package that need no build. tests/kvm/host1/test_package*.py test the package itself."""

import json
import platform
import re
import runpy
import shutil
import subprocess

import pytest

from kilonova.cmd.main import COMMANDS
from tools import debian_package
from tools.distribution import ROOT, build
from tools.programs import Failure, run

UNITS = {
    "kilonova-libvirt-agent.service": "agent --config-file /etc/agent.conf",
    "kilonova-api.service": "api --host 0.0.0.0 --config-file /etc/a.conf --config-file=/etc/b.conf",
    "kilonova-conductor@1.service": "conductor --instance 1 --config-file /etc/a.conf --config-file /etc/b.conf",
    "kilonova-archive.service": "db archive_deleted_rows",
    "kilonova-audit.service": "placement audit",
    "kilonova-placement.service": "placement --config-file /etc/placement.conf",
    "kilonova-stopped.service": "",
}
CURRENT = {"database": "api", "revision": "0009", "newest": "0009", "state": "quota_usages is out of date"}


def upgrade(monkeypatch, versions, units=UNITS):
    """Run restart-services, and return the checks and the restarts. versions: what `kilonova db version` gives."""
    main = runpy.run_path(str(ROOT / "packaging/debian/restart-services"))["main"]
    commands = []

    def run(*command):
        commands.append(command)
        if command[0] == "systemctl":
            return "\n\n".join(f"MainPID={unit}\nUser=kilonova\nId={unit}" for unit in units)
        if command[0] == "runuser" and isinstance(versions, Exception):
            raise versions
        return json.dumps(versions, default=str)

    def read_command_line(pid):
        return ["/opt/kilonova/bin/python", "/usr/bin/kilonova", *units[pid].split()] if units.get(pid) else []

    monkeypatch.setitem(main.__globals__, "run", run)
    monkeypatch.setitem(main.__globals__, "read_command_line", read_command_line)
    main()
    checks = [" ".join(command[8:]) for command in commands if command[:3] == ("runuser", "-u", "kilonova")]
    return checks, [re.split(r"[-.@]", command[-1])[1] for command in commands if "try-restart" in command]


def test_an_upgrade_restarts_the_running_services_in_order_after_one_check_of_each_configuration(monkeypatch, capsys):
    checks, restarted = upgrade(monkeypatch, [CURRENT])
    assert restarted == ["placement", "conductor", "api", "libvirt"]
    assert checks == [
        "--config-file=/etc/a.conf --config-file=/etc/b.conf",
        "--placement --config-file=/etc/placement.conf",
    ]
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("versions", "reason"),
    [
        ([CURRENT, CURRENT | {"database": "cell1", "revision": "0008", "state": "older"}], "Database cell1: older"),
        ([CURRENT | {"revision": None, "state": "does not answer"}], "Database api: does not answer"),
        (subprocess.CalledProcessError(1, "kilonova", stderr="bad option"), "cannot be checked: bad option"),
    ],
)
def test_only_agents_are_restarted_unless_each_database_has_the_new_schema(monkeypatch, capsys, versions, reason):
    assert upgrade(monkeypatch, versions)[1] == ["libvirt"]
    assert re.search(f"(?s){reason}.*dpkg-reconfigure kilonova", capsys.readouterr().err)


def test_an_upgrade_starts_nothing(monkeypatch):
    assert upgrade(monkeypatch, [], {}) == ([], [])


def test_the_order_of_restarts_is_that_of_the_manual_and_has_every_unit():
    order = runpy.run_path(str(ROOT / "packaging/debian/restart-services"))["ORDER"]
    cells = re.findall(r"^ +\| \d \| (.+?) \|", (ROOT / "docs/deploy/upgrades.md").read_text(), re.MULTILINE)
    assert order == (*re.findall(r"\w+", " ".join(cells)), "agent")
    units = "".join(file.read_text() for file in (ROOT / "examples/systemd").glob("*.service"))
    assert set(re.findall(r"ExecStart=/opt/kilonova/bin/kilonova (\w+)", units)) == set(order) <= set(COMMANDS)


@pytest.mark.integration
@pytest.mark.skipif(not shutil.which("dpkg"), reason="needs dpkg")
def test_a_later_installation_of_libvirt_triggers_the_package_after_libvirt_is_configured(tmp_path):
    profile, calls = "/etc/apparmor.d/usr.lib.libvirt.virt-aa-helper", tmp_path / "calls"
    packages = {
        "kilonova": {"DEBIAN/triggers": (ROOT / "packaging/debian/triggers").read_text()},
        "libvirt": {"DEBIAN/conffiles": f"{profile}\n", profile[1:]: "", "lib/systemd/system/libvirtd.service": ""},
    }
    (tmp_path / "root/var/lib/dpkg").mkdir(parents=True)
    options = (f"--root={tmp_path}/root", "--log=/dev/null", "--force-not-root,script-chrootless,bad-path")
    for name, files in packages.items():
        files["DEBIAN/control"] = f"Package: {name}\nVersion: 1\nArchitecture: all\n"
        files["DEBIAN/postinst"] = f"#!/bin/sh\necho {name} $1 >>{calls}\n"
        for path, text in files.items():
            (tmp_path / name / path).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name / path).write_text(text)
        run(tmp_path, "chmod", "-R", "755", name)
        run(tmp_path, "dpkg-deb", "--build", name)
        run(tmp_path, "dpkg", *options, "--unpack", f"{name}.deb")  # this also runs the pending triggers, as apt may
        run(tmp_path, "dpkg", *options, "--configure", name)
    assert calls.read_text().splitlines()[-2:] == ["libvirt configure", "kilonova triggered"]


def test_each_entry_of_the_lock_file_is_installed_with_its_hashes_except_libvirts():
    lock, entries = (ROOT / "requirements/production.lock").read_text(), debian_package.list_requirements(ROOT)
    pinned = [line for line in re.findall(r"^\w.*", lock, re.MULTILINE) if not line.startswith("libvirt-python==")]
    assert [entry.splitlines()[0] for entry in entries] == pinned
    assert all(re.search(r"--hash=sha256:\w{64}\n\Z", entry) for entry in entries)


@pytest.mark.parametrize(
    ("kind", "release", "reason"),
    [
        ("rpm", "bookworm", "rpm is no kind of artifact"),
        ("images", "noble", "(?s)apt-get install podman.*make dist ARGS=wheel"),
        ("debian", "noble", "(?s)must be built on Debian 12.*make dist ARGS=wheel"),
        ("debian", "bookworm", "(?s)Unmet build dependencies: gcc.*apt-get satisfy .*debhelper.*make dist ARGS=wheel"),
    ],
)
def test_a_machine_that_cannot_build_an_artifact_is_told_why_at_once(monkeypatch, tmp_path, kind, release, reason):
    def run(*_):
        raise Failure("Unmet build dependencies: gcc")

    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: {"VERSION_CODENAME": release})
    monkeypatch.setattr(debian_package, "run", run)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Failure, match=reason):
        build(ROOT, tmp_path, [kind])
    assert list(tmp_path.iterdir()) == []
