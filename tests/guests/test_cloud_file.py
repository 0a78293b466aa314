"""A cloud file in a cloud with QEMU guests."""

import subprocess

import pytest

from tests.guests.cloud import PATIENCE, running
from tests.support import resources

pytestmark = pytest.mark.full

FILE = """\
zones: [az1]
flavors: [{name: gp.nano, id: "101", vcpus: 1, ram: 192, disk: 1}]
networks:
  - {name: ext-net, external: true, subnets: [{cidr: 127.103.0.0/24}]}
  - {name: office, gateway: ext-net, subnets: [{cidr: 192.168.10.0/24}]}
"""


def test_a_guest_boots_with_the_declared_names_and_hosts_cannot_be_declared(tmp_path):
    (file := tmp_path / "cloud.yaml").write_text(FILE)
    with running(tmp_path / "state", f"--cloud-file={file}") as cloud:
        office = resources.network(cloud.demo, "office")
        guest = cloud.boot("web", flavorRef="101", availability_zone="az1", networks=[{"uuid": office}])
        assert f"inet {guest.fixed_ip}/24" in cloud.kilonova("ssh", "web", "--", "ip", "address")
        assert guest.add_floating_ip("ext-net").startswith("127.103.0.")
        assert guest.run("hostname") == "web"

        cloud.kilonova("down")
        file.write_text(f"{FILE}hosts: [name: one]\n")
        command = cloud.command("up", "--detach", "--port=0", "--fresh", "--guests=qemu", f"--cloud-file={file}")
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
        assert (done.returncode, done.stderr) == (
            1,
            f"kilonova: {file}:6: hosts with QEMU guests cannot be declared: use --hosts\n",
        )
        assert guest.qemu()
