"""Each folder of examples/ with its real tool.

`make examples` installs the tools.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any, Final

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.suites.clients import cloud
from tests.suites.environment import guarded
from tests.suites.openstack_client import client
from tests.suites.programs import TOOLS, Shell, program
from tests.support.cloud_process import CloudProcess, call, login
from tools.distribution import ROOT

__all__ = ["cloud"]

DEBIAN_GO_PACKAGES: Final = Path("/usr/share/gocode")
ASKED_FOR: Final = pytest.mark.skipif(not (ROOT / ".venv-examples").exists(), reason="takes long: make examples")


def example(name: str, cloud: CloudProcess) -> Shell:
    """A shell in a copy of an example, after `eval "$(kilonova env)"`."""
    state = shutil.ignore_patterns(".terraform*", "*.tfstate*")
    folder = shutil.copytree(ROOT / "examples" / name, cloud.state_dir.with_name(name), ignore=state)
    environment = guarded(ANSIBLE_HOME=folder, LC_ALL="C.UTF-8", CHECKPOINT_DISABLE="1")
    return Shell(folder, environment, cloud.run("env"))


def servers(cloud: CloudProcess) -> Any:
    token, endpoints = login(cloud.cloud("kilonova"))
    return call(f"{endpoints['compute']}/servers/detail", token=token)[1]["servers"]


def write_public_key(folder: Path) -> Path:
    """Write a public key as ssh-keygen does, with a comment and a line break."""
    key = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    (path := folder / "id_ed25519.pub").write_bytes(key + b" me@example\n")
    return path


def local_provider(mirror: Path) -> list[str]:
    """Options of `init` for the provider of conda-forge, which has its former name. None if it is not installed."""
    installed = TOOLS / "plugins/registry.terraform.io/hashicorp/openstack"
    if not installed.exists():
        return []
    shutil.copytree(installed, mirror / "registry.opentofu.org/terraform-provider-openstack/openstack")
    return [f"-plugin-dir={mirror}"]


def test_openstacksdk_creates_resizes_and_deletes_a_server(cloud: CloudProcess) -> None:
    printed = example("openstacksdk", cloud)(client() / "python", "server.py")
    assert "from-python is ACTIVE at 127.100." in printed
    assert "is now m1.small\nIts actions, newest first: confirmResize, resize, create" in printed
    assert servers(cloud) == []


@ASKED_FOR
def test_terraform_applies_finds_no_drift_resizes_and_destroys(cloud: CloudProcess, tmp_path: Path) -> None:
    terraform, shell = program("tofu", "terraform"), example("terraform", cloud)
    (shell.folder / "terraform.tfvars").write_text(f'public_key_file = "{write_public_key(tmp_path)}"\n')
    shell(terraform, "fmt", "-check")
    shell(terraform, "init", *local_provider(tmp_path / "mirror"))
    assert '"web-1" = "127.101.0.' in shell(terraform, "apply", "-auto-approve")
    shell(terraform, "plan", "-detailed-exitcode")
    assert {server["key_name"] for server in servers(cloud)} == {"web"}
    assert "0 added, 2 changed, 0 destroyed" in shell(terraform, "apply", "-auto-approve", "-var", "flavor=m1.small")
    assert len({server["hostId"] for server in servers(cloud) if server["flavor"]["id"] == "2"}) == 2
    shell(terraform, "destroy", "-auto-approve")
    assert servers(cloud) == []


@ASKED_FOR
def test_ansible_creates_a_server_once_and_deletes_it(cloud: CloudProcess, tmp_path: Path) -> None:
    playbook, shell = program("ansible-playbook"), example("ansible", cloud)
    create = (playbook, "create.yml", "-e", f"public_key_file={write_public_key(tmp_path)}")
    assert "database is ACTIVE at 127.100." in shell(*create)
    assert [server["key_name"] for server in servers(cloud)] == ["database"]
    assert " changed=0 " in shell(*create)
    assert " changed=4 " in shell(playbook, "delete.yml")
    assert servers(cloud) == []


@ASKED_FOR
def test_gophercloud_creates_a_server(cloud: CloudProcess) -> None:
    go, shell = program("go"), example("gophercloud", cloud)
    if (DEBIAN_GO_PACKAGES / "src/github.com/gophercloud/gophercloud").exists():
        printed = shell(go, "run", ".", GO111MODULE="off", GOPATH=DEBIAN_GO_PACKAGES)
    else:
        printed = shell(go, "run", "-mod=mod", ".")
    assert printed == "from-go is ACTIVE\n"
