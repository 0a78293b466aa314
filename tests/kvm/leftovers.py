"""Finds sessions, mounts, mappings and devices on a host that none of its servers needs."""

import re

from tests.kvm.hosts import INSTANCES
from tests.openstack.access import wait_long
from tests.openstack.leftovers import UUID, differences

# Each line must name a server or a volume of the host, or else is a mount or a device that the host has lent out.
_INVENTORY = rf"""shopt -s nullglob
for name in /sys/class/iscsi_session/*/targetname; do echo "session $(<$name)"; done
for disk in /sys/block/sd*; do echo "$disk $(cat $disk/device/../../iscsi_session/*/targetname)"; done
for map in /sys/block/dm-*; do # a map of paths, or of a partition of such a map
    echo $map $(cat /dev/null $map/slaves/*{{,/slaves/*}}/device/../../iscsi_session/*/targetname)
done
for name in /sys/class/nvme/*/subsysnqn; do echo "controller $(<$name)"; done
printf '%s\n' /etc/iscsi/nodes/* /dev/disk/kilonova/* {INSTANCES}/_connections/*/*.json /var/lib/libvirt/swtpm/*
printf '%s\n' /sys/bus/pci/drivers/vfio-pci/0* /var/lib/libvirt/qemu/nvram/*
sed -n 's/^\(libvirt-[-0-9a-f]*\) .*/profile \1/p' /sys/kernel/security/apparmor/profiles
sed -n 's/^[^ ]* \([^ ]*\) nfs.*/mount \1/p' /proc/mounts
sed -n 's/.*<name>/secret /p' /dev/null /etc/libvirt/secrets/*.xml
"""


def list_on_host(project, host):
    servers = project.admin.compute.get(f"/servers/detail?all_tenants=1&host={host.name}")["servers"]
    volumes = [row["id"] for server in servers for row in server["os-extended-volumes:volumes_attached"]]
    needed = {*volumes, *(server["id"] for server in servers)}
    words = [server["OS-EXT-SRV-ATTR:instance_name"] for server in servers]
    if any(project.admin.volume.get(f"/volumes/{volume}")["volume"]["volume_type"] == "nfs" for volume in volumes):
        words.append("mount ")
    if any("pci_passthrough:alias" in server["flavor"]["extra_specs"] for server in servers):
        words.append("vfio-pci")
    return [
        f"left over: {line} on {host.name}"
        for line in host.run(_INVENTORY).splitlines()
        if line and not needed.intersection(re.findall(UUID, line)) and not any(word in line for word in words)
    ]


def assert_no_leftovers(project, hosts):
    """Wait until the services and the hosts have nothing left over, and the services nothing missing."""
    found = []

    def is_clean():
        found[:] = differences(project) + [line for host in hosts for line in list_on_host(project, host)]
        return not found

    wait_long(is_clean, seconds=180, interval=10, explain=lambda: "\n".join(found))
