"""Fencing with Debian's fence agents and an emulated BMC, and the recovery of real guests whose disks are in Ceph.

The failing host is host2, because host1 is the gateway of the floating IPs.
"""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.openstack import ceph
from tests.openstack.access import CLOUD, ETC, agents_with, control, output, virsh, wait_long
from tests.openstack.project import SSH_OPTIONS
from tests.support.doctor import doctor, faults

pytestmark = pytest.mark.fence_agents
PASSWORD, DEAD_PORT, PORT = "s3cret-of-the-bmc", 6230, 6231
FILE = f"""
hosts:
  - name: host2
    fence:
      - agent: fence_redfish
        options: {{ip: 127.0.0.1, ipport: {DEAD_PORT}, username: admin, password: {PASSWORD}}}
      - agent: fence_ipmilan
        options: {{ip: 127.0.0.1, ipport: {PORT}, username: admin, password: {PASSWORD}, lanplus: 1, cipher: 3}}
"""
POWER_OFF = f"""{CLOUD} signal KILL kn-agent2; {CLOUD} signal KILL host2-libvirtd
{CLOUD} on host2 sh -c 'kill -KILL $(for file in /run/libvirt/qemu/instance-*.pid; do cat $file; echo; done)'"""
WRITER = """n=0; while n=$((n + 1))
echo $n >>/log && echo $n | dd of={} bs=512 seek=$n conv=sync,fsync 2>/dev/null && sync; do echo $n; done"""


@pytest.fixture(scope="module", autouse=True)
def off_file(module_project, tmp_path_factory):
    """Gives host2 its fence devices. Yields the file that exists while its BMC reports it as off."""
    project, folder = module_project, tmp_path_factory.mktemp("fencing")
    project.tiny = ceph.upload(project.admin, ceph.write_raw_tiny(folder / "tiny-raw"), visibility="public")
    (folder / "fencing.yaml").write_text(FILE)
    (folder / "fencing.yaml").chmod(0o600)
    options = f"[DEFAULT]\nresume_guests_state_on_host_boot = true\n[ha]\nfencing_file = {folder}/fencing.yaml\n"
    script, off = Path(__file__).with_name("bmc.py"), folder / "off"
    bmc = subprocess.Popen(["/usr/bin/python3", script, str(PORT), PASSWORD, off, "sh", "-c", POWER_OFF])
    try:
        with agents_with(ceph.OPTIONS), conductor_with(f"{options}startup_delay = 0\nretry_interval = 5"):
            ha("enable", "host2")
            yield off
    finally:
        bmc.kill()
        bmc.wait()
        ha("unset", "host2")
        project.admin.image.delete(f"/images/{project.tiny}")


@contextmanager
def conductor_with(options):
    file = ETC / "kilonova.conf"
    before = file.read_text()

    def restart(text):
        file.write_text(text)
        control("stop", "kn-conductor")
        control("start", "kn-conductor")

    try:
        restart(f"{before}\n{options}\n")
        yield
    finally:
        restart(before)


def ha(*words):
    done = subprocess.run(["kilonova", "ha", *words, "--format=json"], capture_output=True, text=True)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def await_recovery(status):
    wait_long(lambda: [each["status"] for each in ha("status")["recoveries"]] == [status], explain=lambda: ha("status"))
    return ha("status", "host2")


def boot_on_host2(project, **fields):
    """A member cannot name a host, so the other one is disabled meanwhile."""
    compute = project.admin.compute
    (service,) = compute.get("/os-services?host=host1&binary=nova-compute")["services"]
    compute.put(f"/os-services/{service['id']}", {"status": "disabled"})
    try:
        return project.boot(**fields)
    finally:
        compute.put(f"/os-services/{service['id']}", {"status": "enabled"})


def count_starts(domain):
    return int(control("on", "host2", "grep", "-c", "starting up", f"/var/log/libvirt/qemu/{domain}.log"))


def test_doctor_checks_each_fence_device_and_switches_nothing_off(tmp_path, off_file):
    checks = doctor(tmp_path, [ETC / "kilonova.conf"])
    assert faults(checks) == {"fence device 1 of host2": "failure"}
    assert checks["fence device 2 of host2"]["details"] == "fence_ipmilan: on"
    assert "198.51.100.2" in checks["second check of host2"]["details"]
    assert (PASSWORD in json.dumps(checks), off_file.exists()) == (False, False)
    mistakes = (("lanplus", "lanplus: 1, lanpuls", "not know the option in line 8"), (PASSWORD, "wrong", "exit code 1"))
    for old, new, text in mistakes:
        (tmp_path / "wrong.yaml").write_text(FILE.replace(old, new))
        checks = doctor(tmp_path, [ETC / "kilonova.conf"], f"[ha]\nfencing_file = {tmp_path}/wrong.yaml")
        assert text in checks["fence device 2 of host2"]["details"]
    (tmp_path / "wrong.yaml").write_text(FILE.replace("host2", "hots2"))
    checks = doctor(tmp_path, [ETC / "kilonova.conf"], f"[ha]\nfencing_file = {tmp_path}/wrong.yaml")
    assert faults(checks) == {"fencing file": "warning", "fence devices of host2": "warning"}


def test_a_killed_agent_fences_nothing(project, off_file):
    server = boot_on_host2(project)
    control("signal", "KILL", "kn-agent2")
    try:
        assert "198.51.100.2" in await_recovery("responding")["reason"]
        assert (server.run("echo alive"), server.host, off_file.exists()) == ("alive", "host2", False)
    finally:
        control("start", "kn-agent2")
    assert [event["status"] for event in await_recovery("returned")["events"]] == [
        "suspected",
        "responding",
        "returned",
    ]


def test_a_host_that_is_cut_off_is_fenced_and_its_guests_return_with_every_synced_write(project, off_file):
    writer, rebooted = boot_on_host2(project), boot_on_host2(project, **project.root_volume())
    volume, checksum, domains = project.new_volume(), rebooted.fill(), (writer.domain, rebooted.domain)
    login = [*(f"-o{option}" for option in SSH_OPTIONS), f"-i{project.key}", f"root@{writer.address}"]
    command = ["ssh", "-F/dev/null", *login, WRITER.format(writer.attach(volume))]
    disks = (f"vms/{writer.id}_disk", f"one/volume-{volume}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as ssh:
        try:
            synced = [ssh.stdout.readline() for _ in range(20)]
            output("ip", "link", "set", "mgmt2", "down")
            assert all("exclusive lock" in output("rbd", "lock", "ls", disk) for disk in disks)
            # The command waits in the broker until the host has booted.
            project.member.compute.post(f"{rebooted.path}/action", {"reboot": {"type": "HARD"}})
            recovery = await_recovery("done")
        finally:
            ssh.kill()
            starts = [count_starts(domain) for domain in domains]
            output("ip", "link", "set", "mgmt2", "up")
            was_off = off_file.exists()
            off_file.unlink(missing_ok=True)
            control("start", "host2-libvirtd", "kn-agent2")
        last = int([*synced, *ssh.stdout.readlines()][-1])

    assert (was_off, recovery["events"][-2]["reason"]) == (True, "fence_ipmilan has confirmed that the host is off.")
    assert (writer.booted().host, rebooted.booted().host) == ("host1", "host1")
    expected = [str(number) for number in range(1, last + 1)]
    assert writer.run("cat /log").split()[:last] == expected
    on_volume = writer.run(f"dd if={writer.disk_of(volume)} bs=512 skip=1 count={last} 2>/dev/null")
    assert on_volume.replace("\0", "").split() == expected
    writer.write(writer.disk_of(volume), "again")  # which needs the lock that the old host has had
    assert rebooted.checksum() == checksum

    compute = project.admin.compute
    (service,) = compute.get("/os-services?host=host2&binary=nova-compute")["services"]
    wait_long(lambda: compute.send("PUT", f"/os-services/{service['id']}", {"forced_down": False}).ok)
    assert ([count_starts(domain) for domain in domains], virsh("host2", "list", "--all", "--name")) == (starts, "")
