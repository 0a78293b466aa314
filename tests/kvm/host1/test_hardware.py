"""Dedicated hardware for one guest, and limits for another."""

import shlex
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from tests.kvm.guests import Guest
from tests.openstack.access import ETC, control, wait_long

CONTROLLER = "172.24.4.1"
INBOUND, OUTBOUND = 40, 100  # kB/s
SECONDS = 15
SECOND_CORE = "/sys/devices/system/cpu/cpu1/online"
BURN = f"timeout {SECONDS} sh -c 'while :; do :; done' || true"
COUNT_IN_HUGE_PAGES = """
import os, sys
pid, text = sys.argv[1:]
(line,) = (line for line in open(f"/proc/{pid}/maps") if "/dev/hugepages/" in line)
start, end = (int(address, 16) for address in line.split()[0].split("-"))
print(os.pread(os.open(f"/proc/{pid}/mem", os.O_RDONLY), end - start, start).count(text.encode()))
"""


def read_device():
    """Return the marker of the disk that the emulator shows host1 as a PCI device."""
    return (ETC.parent / "machines/device").read_text().partition("\n")[0]


@pytest.fixture(scope="module")
def second_core(host):
    """A dedicated core, which libvirtd notices only after a restart."""
    host.run(f"echo 1 >{SECOND_CORE}; systemctl restart libvirtd")
    try:
        host.configure("[compute]\ncpu_dedicated_set = 1")
        yield
    finally:
        host.run(f"echo 0 >{SECOND_CORE}; systemctl restart libvirtd")
        host.configure("")


@pytest.fixture(scope="module")
def direct_port(project, host, second_core):
    """A port of the type `direct`, which Neutron's SR-IOV agent binds."""
    neutron = project.admin.network
    control("call", "up_sriov_agent")
    try:
        network = project.new_isolated_network("sriov")
        wait_long(lambda: neutron.get("/agents?binary=neutron-sriov-nic-agent&alive=true")["agents"], interval=5)
        yield project.new_port(network_id=network, **{"binding:vnic_type": "direct"})
    finally:
        project.clear()
        host.run("systemctl stop sriov-agent")


@pytest.fixture(scope="module")
def dedicated(project, host, direct_port):
    specs = {"hw:cpu_policy": "dedicated", "hw:mem_page_size": "large", "pci_passthrough:alias": "disk:1"}
    networks = [{"uuid": project.network}, {"port": direct_port}]
    guest = Guest.start(project, host, flavorRef=project.new_flavor(specs), networks=networks)
    guest.markers["device"] = read_device()
    return guest


@pytest.fixture(scope="module")
def limited(project, host):
    specs = {"quota:cpu_period": 100_000, "quota:cpu_quota": 50_000, "quota:cpu_shares": 300}
    specs |= {"quota:vif_inbound_average": INBOUND, "quota:vif_outbound_average": OUTBOUND}
    return Guest.start(project, host, flavorRef=project.new_flavor({key: str(value) for key, value in specs.items()}))


def list_guest_ticks(host):
    """Return the time that each CPU of the host has spent in guests."""
    return [int(line.split()[9]) for line in host.run("grep '^cpu[0-9]' /proc/stat").splitlines()]


def measure_steal(guest):
    """Keep a guest busy, and return the share of the time in which, by its own count, it had no CPU."""
    read = "echo $(cut -d' ' -f1 /proc/uptime; head -1 /proc/stat)"
    before, after = map(str.split, guest.run(f"{read}; {BURN}; {read}").splitlines())
    return (int(after[9]) - int(before[9])) / 100 / (float(after[0]) - float(before[0]))


def test_a_pinned_guest_has_the_dedicated_cpu_to_itself(dedicated, host):
    before = list_guest_ticks(host)
    assert measure_steal(dedicated) < 0.25
    shared, own = (after - earlier for after, earlier in zip(list_guest_ticks(host), before, strict=True))
    assert own > 10 * max(shared, 1)


def test_the_memory_of_a_guest_is_in_huge_pages(dedicated, host):
    pid, text = host.run(f"cat /run/libvirt/qemu/{dedicated.domain}.pid"), uuid.uuid4().hex
    assert host.run(f"grep HugetlbPages /proc/{pid}/status").split()[1] == str(128 * 1024)
    dedicated.run(f"echo {text} >/run/text")
    assert int(host.run(shlex.join(["python3", "-c", COUNT_IN_HUGE_PAGES, pid, text])))


def test_a_guest_writes_to_a_disk_controller_that_vfio_passes_through(dedicated):
    dedicated.mark()
    assert read_device() == dedicated.markers["device"]


def test_a_guest_has_the_virtual_function_of_its_port(dedicated, direct_port, host):
    assert dedicated.run("cat /sys/bus/pci/devices/*/device").split().count("0x10ca") == 1
    port = dedicated.project.admin.network.get(f"/ports/{direct_port}")["port"]
    assert (port["status"], port["binding:vif_type"]) == ("ACTIVE", "hw_veb")
    profile = port["binding:profile"]
    assert host.run(f"readlink /sys/bus/pci/devices/{profile['pci_slot']}/driver").endswith("vfio-pci")
    assert f"vf {profile['vf_num']} link/ether {port['mac_address']}" in " ".join(host.run("ip link show eth3").split())


def test_the_cgroup_limits_the_cpu_time_of_a_busy_guest(limited, host):
    scope = f"/sys/fs/cgroup/machine.slice/*{limited.domain[-8:]}.scope"

    def read_times():
        words = host.run(f"cat /proc/uptime {scope}/libvirt/vcpu0/cpu.stat").split()
        return float(words[0]), int(words[3]) / 1e6, int(words[words.index("nr_throttled") + 1])

    before = read_times()
    assert measure_steal(limited) > 0.4
    elapsed, used, throttled = (after - earlier for after, earlier in zip(read_times(), before, strict=True))
    assert throttled > SECONDS
    assert used / elapsed < 0.55
    assert host.run(f"cat {scope}/cpu.weight") == "300"


def measure(guest):
    """Return the kB/s that a guest receives and sends over TCP."""

    def send(connection):
        with suppress(OSError):
            while True:
                connection.sendall(bytes(4096))

    def receive(connection):
        return sum(iter(lambda: len(connection.recv(65536)), 0))

    def transfer(command, serve):
        def accept():
            with server.accept()[0] as connection:
                connection.settimeout(60)
                return serve(connection)

        with socket.create_server((CONTROLLER, 0)) as server, ThreadPoolExecutor() as pool:
            server.settimeout(60)
            served = pool.submit(accept)
            printed = guest.run(command.format(f"timeout {SECONDS} nc {CONTROLLER} {server.getsockname()[1]}"))
            return int(served.result() or printed) / SECONDS / 1000

    return transfer(f"sleep {SECONDS} | {{}} | wc -c", send), transfer("{} </dev/zero || true", receive)


def test_both_bandwidth_limits_hold_also_after_a_hard_reboot(dedicated, limited):
    assert min(measure(dedicated)) > 3 * OUTBOUND
    first = measure(limited)
    limited.act("reboot", {"type": "HARD"})
    for received, sent in (first, measure(limited.booted())):
        assert 0.5 * INBOUND < received < 1.3 * INBOUND
        assert 0.6 * OUTBOUND < sent < 1.4 * OUTBOUND
