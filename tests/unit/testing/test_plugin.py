"""The pytest plugin, in a pytest of its own, as another project uses it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration
_TESTS = """
import os, openstack, pytest

def create(cloud, **more):
    return cloud.create_server("web", image="cirros-0.6.3-x86_64-disk", flavor="m1.nano", network="private", **more)

@pytest.mark.parametrize("_again", range(2))
def test_each_test_has_a_new_cloud(cloud, _again):
    assert cloud.list_servers() == []
    assert create(cloud, wait=True, auto_ip=False).status == "ACTIVE"

@pytest.mark.kilonova(hosts=2, seed=1)
def test_options_and_faults(cloud, admin_cloud, kilonova_lab):
    assert [one.name for one in admin_cloud.compute.hypervisors()] == ["rack-0001", "rack-0002"]
    fault = kilonova_lab.add_fault("api-error", operation="POST /servers", status=409)
    with pytest.raises(openstack.exceptions.ConflictException):
        create(cloud)
    kilonova_lab.remove_fault(fault)
    create(cloud)

def test_uploads_and_consoles_work_below_the_prefix(cloud, kilonova_lab):
    image = cloud.image.create_image("large", data=b"x" * 500_000, disk_format="raw", container_format="bare")
    kilonova_lab.save("a")
    kilonova_lab.reset()
    kilonova_lab.restore("a")
    assert len(cloud.image.download_image(image).content) == 500_000
    assert cloud.session.get(kilonova_lab.url + "/console/serial.html").ok

def test_code_that_connects_by_itself_gets_the_cloud_of_the_test(cloud, kilonova_env):
    assert openstack.connect().current_project_id == cloud.current_project_id
    assert "OS_ACCESS_TOKEN" not in os.environ

@pytest.mark.kilonova(cloud_file="cloud.yaml")
def test_a_cloud_file_gives_the_names(cloud, kilonova_lab):
    server = cloud.create_server("web", image="Ubuntu 24.04", flavor="gp.small", wait=True, auto_ip=False)
    assert server.status == "ACTIVE"
    assert cloud.current_project.name == "shop"

def test_commands(cloud, kilonova_lab, monkeypatch, capsys):
    from kilonova.cmd.main import main

    for name, value in kilonova_lab.environ("admin").items():
        monkeypatch.setenv(name, value)
    create(cloud)
    for command, servers in (("snapshot save a", 1), ("reset", 0), ("snapshot restore a", 1), ("snapshot list", 1)):
        assert (main(command.split()), len(list(cloud.compute.servers()))) == (0, servers)
    assert "| a " in capsys.readouterr().out
    assert [main(["snapshot", "delete", "a"]) for _ in range(2)] == [0, 1]
    assert "kilonova: There is no snapshot a." in capsys.readouterr().err
"""
_FAILING = """
import pytest

def test_fails(cloud, kilonova_lab):
    kilonova_lab.add_fault("api-error", operation="GET /servers", status=503)
    cloud.compute.post("/servers", json={"server": {"name": ""}})
    cloud.create_server("too-large", image="blank-x86_64-disk", flavor="huge", network="private", wait=True)

@pytest.mark.kilonova(cloud_file="wrong.yaml")
def test_mistake(cloud):
    pass

@pytest.mark.kilonova(host=2)
def test_unknown_option(cloud):
    pass
"""
_UNUSED = """
import sys

def test_nothing():
    loaded = {name for name in sys.modules if name.startswith(("kilonova", "openstack"))}
    assert loaded == {"kilonova", "kilonova.testing", "kilonova.testing.plugin"}
"""


def _pytest(directory: Path, tests: str, *options: str, code: int = 0) -> str:
    (directory / "test_theirs.py").write_text(tests)
    (directory / "pytest.ini").write_text("[pytest]\nkilonova_config = kilonova.conf\n")
    (directory / "kilonova.conf").write_text("[simulated]\nhost_prefix = rack-\n")
    shutil.copy(Path(__file__).parents[3] / "examples/cloud.yaml", directory)
    command = [sys.executable, "-m", "pytest", "-pkilonova.testing.plugin", f"--basetemp={directory}/tmp", *options]
    environ = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    environ |= {"OS_CLOUD": "production", "OS_ACCESS_TOKEN": "of production"}
    done = subprocess.run(command, cwd=directory, env=environ, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def test_tests_get_clouds_also_with_xdist_and_the_processes_end(tmp_path: Path) -> None:
    _pytest(tmp_path, _TESTS, "-pxdist.plugin", "-n2")
    assert list(tmp_path.rglob("state.json")) != []
    assert list(tmp_path.rglob("process.json")) == []


@pytest.mark.full
def test_the_report_of_a_failed_test_has_refusals_faults_and_stories(tmp_path: Path) -> None:
    (tmp_path / "all.yaml").write_text("flavors: [{name: huge, vcpus: 999, ram: 1, disk: 1}]\n")
    (tmp_path / "wrong.yaml").write_text("flavors:\n  - name: x\n    vcpu: 1\n")
    report = _pytest(tmp_path, _FAILING, "-okilonova_cloud_file=all.yaml", "--tb=short", code=1)
    refused, faults, stories = report.split("- Kilonova: ")[1:]
    assert "400 POST /compute/v2.1/servers: Invalid input" in refused
    assert "GET /servers" in faults
    assert "Server too-large" in stories
    assert "No host was found: it needs 999 VCPUs" in stories
    assert "wrong.yaml:3: the key 'vcpu' is unknown: did you mean vcpus?" in report
    assert "LabError: A cloud has no option 'host'. Its options are hosts, seed and cloud_file." in report


def test_the_plugin_imports_nothing_for_tests_without_a_cloud(tmp_path: Path) -> None:
    _pytest(tmp_path, _UNUSED)
