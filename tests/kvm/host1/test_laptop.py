"""`kilonova up --guests qemu` as an ordinary user of a machine that has KVM."""

import shlex

import pytest

from tests.openstack.access import ETC, output

FORWARD = "-L8774:127.0.0.1:8774"
CHECK = """dmesg | grep -o 'Hypervisor detected: KVM'
echo root >/marker; echo volume >/dev/vdb; sync; echo 1 >/proc/sys/vm/drop_caches
cat /marker; head -1 /dev/vdb"""


@pytest.fixture(scope="module")
def laptop(host):
    """A function that runs a command as the user. The cloud's port is forwarded to the controller."""
    host.run("useradd --create-home --shell /bin/bash --groups kvm developer")
    host.copy(ETC.parent / "tiny.qcow2", "~developer/tiny.qcow2")
    output(*host.ssh, "-Oforward", FORWARD)
    yield lambda command: host.run(f"runuser --login developer --command {shlex.quote(command)} </dev/null")
    output(*host.ssh, "-Ocancel", FORWARD)
    host.run("userdel --force --remove developer")


@pytest.mark.parametrize(("folder", "direct"), [("$HOME", "true"), ("/dev/shm", "false")], ids=["ext4", "tmpfs"])
def test_a_guest_with_a_volume_runs_under_kvm(laptop, host, folder, direct):
    """This kernel's tmpfs has no O_DIRECT."""

    def kilonova(words):
        return laptop(f"KILONOVA_STATE_DIR={folder}/cloud kilonova {words}")

    try:
        kilonova("up --guests qemu --detach")
        variables = kilonova("env")
        kilonova("image add tiny.qcow2 --name tiny --user root")
        create = """openstack server create --flavor m1.nano --image tiny --network private --key-name kilonova --wait \
            --block-device source_type=blank,destination_type=volume,volume_size=1 first"""
        output("bash", "-ec", f'unset "${{!OS_@}}"\n{variables}\n{create}')
        shown = kilonova(f"ssh --timeout 600 first {shlex.quote(CHECK)}")
        assert shown.splitlines() == ["Hypervisor detected: KVM", "root", "volume"]
        caches = host.run("ps -ww -u developer -o args= | grep -o '\"direct\":[a-z]*' | sort -u")
        assert caches == f'"direct":{direct}'
    finally:
        kilonova("down --guests")
        laptop(f"rm -rf {folder}/cloud")
    assert host.run("ps -u developer -o comm= | grep -vxE 'systemd|.sd-pam.' || true") == ""
