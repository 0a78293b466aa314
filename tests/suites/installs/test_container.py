"""The image of the Containerfile, built and run by Podman: `make container`.

No image registry is needed, because mmdebstrap makes the base image from Debian's packages. Images, containers and
volumes are kept in a temporary folder.
"""

from __future__ import annotations

import json
import re
import socket
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import pytest
import yaml

from tests.suites.environment import guarded
from tests.suites.openstack_client import client
from tests.suites.programs import Shell, program, without
from tests.support.cloud_process import call, login
from tools.distribution import ROOT

pytestmark = pytest.mark.podman
Podman = Callable[..., str]

IMAGE: Final = "localhost/kilonova"
LIMITS: Final = (
    "--ulimit=nofile=4096:4096",
    "--ulimit=nproc=4096:4096",
)  # Podman's defaults exceed those of some hosts
CONFINED: Final = ("--read-only", "--cap-drop=all", "--security-opt=no-new-privileges")
CREATE: Final = "server create --flavor m1.nano --image cirros-0.6.3-x86_64-disk --network private --wait"


@pytest.fixture(scope="module")
def podman(index: str) -> Iterator[Podman]:
    """The command, with a storage that has the image."""
    with tempfile.TemporaryDirectory() as folder:  # the paths of pytest are too long for --runroot
        shell = Shell(Path(folder), without())
        storage = (f"--root={folder}/storage", f"--runroot={folder}/run")
        no_mount = "--storage-opt=overlay.skip_mount_home=true"  # it would stay after a failed build
        command = partial(shell, program("podman"), "--runtime", program("runc"), *storage, no_mount)
        slim = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "info", "locale", "man")]
        shell(program("mmdebstrap"), "--variant=minbase", *slim, "bookworm", "base.tar")
        command("import", "base.tar", "localhost/base")
        sources = ("--build-arg=BASE=localhost/base", f"--build-arg=PIP_INDEX_URL={index}", "--network=host")
        command("build", "--format=docker", f"--tag={IMAGE}", *sources, *LIMITS, ROOT)
        yield command


@contextmanager
def running(podman: Podman, *arguments: str) -> Iterator[str]:
    """The id of a container whose cloud is ready. It must stop without an error."""
    container = podman("run", "--detach", *LIMITS, *CONFINED, *arguments).strip()
    try:
        while "\nready" not in podman("logs", container):
            assert podman("inspect", "--format={{.State.Status}}", container).strip() == "running"
            time.sleep(0.5)
        yield container
        podman("stop", container)
        assert podman("wait", container).strip() == "0"
    finally:
        podman("rm", "--force", container)


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return str(probe.getsockname()[1])


def test_the_compressed_image_is_smaller_than_150_megabytes(podman: Podman, tmp_path: Path) -> None:
    podman("push", "--compress", IMAGE, f"dir:{tmp_path}")
    size = sum(layer["size"] for layer in json.loads((tmp_path / "manifest.json").read_text())["layers"])
    print(f"The compressed image has {size / 1e6:.0f} MB.")
    assert size < 150e6


def test_clients_use_a_published_port_and_the_next_container_keeps_their_servers(podman: Podman) -> None:
    port, openstack = free_port(), client() / "openstack"
    options = ("--network=slirp4netns", f"--publish=127.0.0.1:{port}:{port}", "--volume=state:/var/lib/kilonova")
    for name in ("first", "second"):
        with running(podman, *options, "--hostname=kilonova", IMAGE, "--port", port) as container:
            podman("healthcheck", "run", container)
            assert podman("exec", container, "id", "-u").strip() == "10001"
            (suggested,) = re.findall(r'eval "\$\(docker exec CONTAINER (.+)\)"', podman("logs", container))
            shell = Shell(ROOT, guarded(OS_CLOUD="another"), podman("exec", container, *suggested.split()))
            shell(openstack, *CREATE.split(), name)
            listed = shell(openstack, "server", "list", "-f", "value", "-c", "Name", "-c", "Status")
            assert "lab" not in call(f"http://127.0.0.1:{port}/")[1]["services"]
    assert listed == "second ACTIVE\nfirst ACTIVE\n"


def test_the_option_offers_the_lab_to_the_administrator_behind_a_published_port(podman: Podman) -> None:
    port = free_port()
    options = ("--network=slirp4netns", f"--publish=127.0.0.1:{port}:{port}")
    with running(podman, *options, IMAGE, "--port", port, "--lab") as container:
        clouds = yaml.safe_load(podman("exec", container, "cat", "/var/lib/kilonova/clouds.yaml"))["clouds"]
        token, _ = login(clouds["kilonova-admin"])
        assert call(f"http://127.0.0.1:{port}/lab/faults", token=token)[1]["faults"] == []
        podman("exec", container, "kilonova", "reset")


def test_the_lab_exists_on_the_loopback_address_of_the_host(podman: Podman) -> None:
    port = free_port()
    with running(podman, "--network=host", IMAGE, "--host", "127.0.0.1", "--port", port) as container:
        clouds = yaml.safe_load(podman("exec", container, "cat", "/var/lib/kilonova/clouds.yaml"))["clouds"]
        token, _ = login(clouds["kilonova-admin"])
        assert call(f"http://127.0.0.1:{port}/lab/faults", token=token)[1]["faults"] == []
        podman("exec", container, "kilonova", "reset")
