"""The scripts and modules that the images for kolla-ansible add. `make test-kolla` tests the images themselves."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from kilonova.compute.servers.password_encryption import PasswordCipher
from kilonova.conf.load import load
from tools.distribution import ROOT

pytestmark = pytest.mark.integration

KOLLA = ROOT / "packaging/kolla"
SECRET = "[neutron]\nmetadata_proxy_shared_secret = {}\n"


def read_password_keys(folder, text):
    """Return the option as a container has it, after a start with this nova.conf."""
    folder.mkdir(exist_ok=True)
    (folder / "nova.conf").write_text(text)
    subprocess.run([sys.executable, KOLLA / "bin/kilonova_password_key", folder / "nova.conf"], check=True)
    added = list(folder.glob("nova.conf.d/*.conf"))
    assert all(path.stat().st_mode & 0o077 == 0 for path in added)
    return load([folder / "nova.conf", *added], warn=False).password_keys


def test_containers_derive_one_password_key_from_the_metadata_secret_unless_it_is_set(tmp_path):
    derived = read_password_keys(tmp_path / "api", SECRET.format("one"))
    assert PasswordCipher(derived)
    assert read_password_keys(tmp_path / "conductor", SECRET.format("one")) == derived
    assert read_password_keys(tmp_path / "api", SECRET.format("two")) != derived
    assert read_password_keys(tmp_path / "api", "[DEFAULT]\npassword_keys = own\n" + SECRET.format("one")) == ["own"]
    assert not read_password_keys(tmp_path / "conductor", SECRET.format(""))


def test_a_bootstrap_container_has_output_only_for_a_change_and_fails_with_its_command(tmp_path):
    start = tmp_path / "kolla_nova_base_start"
    start.write_text(f"nova-manage --config-file {tmp_path}/nova.conf api_db sync; exit 0")
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.defpath])

    def bootstrap(url):
        (tmp_path / "nova.conf").write_text(f"[api_database]\nconnection = {url}\n")
        command = ["bash", "-euo", "pipefail", KOLLA / "controller_start.sh"]
        done = subprocess.run(command, env={"PATH": path}, capture_output=True, text=True)
        return done.returncode, bool(done.stdout)

    assert bootstrap(f"sqlite:///{tmp_path}/api.db") == (0, True)
    assert bootstrap(f"sqlite:///{tmp_path}/api.db") == (0, False)
    assert bootstrap(f"sqlite:///{start}") == (255, False)


def test_the_wsgi_modules_of_the_roles_are_kilonovas_applications_with_the_files_of_the_containers():
    program = (
        "import importlib, os, sys; app = importlib.import_module(sys.argv[1]).application;"
        "print(app._name, os.environ['KILONOVA_CONFIG'].split(':')[0])"
    )
    for module, expected in (
        ("nova.wsgi.osapi_compute", "api /etc/nova/nova.conf"),
        ("nova.wsgi.metadata", "metadata /etc/nova/nova.conf"),
        ("placement.wsgi.api", "placement /etc/placement/placement.conf"),
    ):
        command = [sys.executable, "-B", "-c", program, module]
        assert subprocess.check_output(command, cwd=KOLLA / "modules", text=True).strip() == expected
