"""Writes the domain XML that Nova generates for each case to nova-34.json. `make nova-domains` runs it beside Nova.

The host is that of Nova's own test fixture for libvirt, which has KVM, two NUMA nodes and huge pages.
"""

import json
import re
import sys
import types
from pathlib import Path
from unittest import mock

import cases
from oslo_service import backend

backend.init_backend(backend.BackendType.THREADING)

import nova.conf  # noqa: E402
import nova.tests  # noqa: E402
from nova import context, objects  # noqa: E402

objects.register_all()
package = sys.modules["nova.tests.fixtures"] = types.ModuleType("nova.tests.fixtures")  # its own imports need more
package.__path__ = [f"{nova.tests.__path__[0]}/fixtures"]

from nova.network import model  # noqa: E402
from nova.tests.fixtures import libvirt as fake  # noqa: E402
from nova.virt import hardware  # noqa: E402
from nova.virt.libvirt import blockinfo, driver  # noqa: E402

CONF = nova.conf.CONF
PASSED_THROUGH = {"dev_type": "type-PCI", "request_id": cases.IMAGE, "extra_info": {}}


class Volume(dict):
    def save(self):
        pass


def build_instance(case):
    sizes = {"vcpus": case["vcpus"], "memory_mb": 512, "root_gb": 1, "ephemeral_gb": case["ephemeral"]}
    flavor = objects.Flavor(name="small", flavorid="1", swap=case["swap"], extra_specs=case["specs"], **sizes)
    stored = {"disk_format": "qcow2", "container_format": "bare", "base_image_ref": cases.IMAGE} | case["image"]
    return objects.Instance(
        id=cases.ID,
        uuid=cases.SERVER,
        display_name="web",
        project_id="project",
        user_id="user",
        flavor=flavor,
        image_ref=cases.IMAGE if case["local_root"] else "",
        kernel_id=case["image"].get("kernel_id"),
        ramdisk_id=case["image"].get("ramdisk_id"),
        os_type=case["image"].get("os_type"),
        config_drive="True" if case["config_drive"] else "",
        system_metadata={f"image_{name}": value for name, value in stored.items()} | {"vtpm_secret_uuid": cases.SECRET},
        pci_devices=objects.PciDeviceList(
            objects=[objects.PciDevice(address=address, **PASSED_THROUGH) for address in case["pci"]]
        ),
        pci_requests=objects.InstancePCIRequests(
            requests=[objects.InstancePCIRequest(request_id=cases.IMAGE, alias_name="a")]
        ),
        **dict.fromkeys(("vm_mode", "vcpu_model", "numa_topology", "resources", "launched_at", "root_device_name")),
        **dict.fromkeys(("migration_context", "ephemeral_key_uuid", "architecture", "key_data")),
        **sizes,
    )


def build_vif(port):
    hybrid = port["details"].get("ovs_hybrid_plug")
    network = model.Network(id="network", bridge="br-int", label="private", subnets=[], mtu=1442)
    fields = {"type": port["vif_type"]} | {name: port[name] for name in ("id", "details", "vnic_type", "profile")}
    tap = f"tap{port['id'][:11]}"
    return model.VIF(
        address=port["mac"],
        network=network,
        devname=tap,
        ovs_interfaceid=port["id"],
        delegate_create=not hybrid,
        **fields,
    )


def build_block_devices(case):
    local = {"disk_bus": None, "device_type": "disk", "guest_format": None}
    volumes = [
        Volume(
            mount_device=row["device"],
            disk_bus=row["bus"],
            device_type=row["device_type"],
            boot_index=row["boot"],
            guest_format=None,
            connection_info=row["connection"] | {"serial": row["id"]},
        )
        for row in case["volumes"]
    ]
    return {
        "root_device_name": None if case["local_root"] else "/dev/vda",
        "image": [],
        "ephemerals": [local | {"device_name": "/dev/vdb", "size": case["ephemeral"]}] if case["ephemeral"] else [],
        "swap": local | {"device_name": "/dev/vdc", "swap_size": case["swap"]} if case["swap"] else None,
        "block_device_mapping": volumes,
    }


def generate(case):
    """Return the XML, and the guest's place on the host's NUMA nodes, which Kilonova gets too."""
    hypervisor, instance = driver.LibvirtDriver(mock.Mock()), build_instance(case)
    machine = fake.HostInfo(cpu_nodes=2, cpu_sockets=1, cpu_cores=4, cpu_threads=2)
    for cell in machine.numa_topology.cells:
        cell.mempages = fake.create_mempages([(4, 1 << 20), (2048, 1024)])
    hypervisor._host.get_connection = lambda: fake.Connection("qemu:///system", host_info=machine)
    if wanted := hardware.numa_get_constraints(instance.flavor, instance.image_meta):
        instance.numa_topology = hardware.numa_fit_instance_to_host(hypervisor._get_host_numa_topology(), wanted, {})
    encrypted = {row["id"] for row in case["volumes"] if row["connection"]["data"].get("encrypted")}
    hypervisor._host.find_secret = lambda _, volume: volume in encrypted and mock.Mock(UUIDString=lambda: cases.SECRET)
    devices = build_block_devices(case)
    disks = blockinfo.get_disk_info(CONF.libvirt.virt_type, instance, instance.image_meta, devices)
    vifs = model.NetworkInfo(map(build_vif, case["ports"]))
    xml = hypervisor._get_guest_xml(
        context.get_admin_context(), instance, vifs, disks, instance.image_meta, None, devices, case["mdevs"]
    )
    cells = [
        {"host": cell.id, "shared": sorted(cell.cpuset), "pinning": cell.cpu_pinning or {}, "page": cell.pagesize}
        | {"memory": cell.memory, "emulator": sorted(cell.cpuset_reserved or ())}
        for cell in (instance.numa_topology.cells if instance.numa_topology else ())
    ]
    return {
        "xml": re.sub(r">\s+<", "><", re.sub(r"(creationTime>)[\d :-]+", r"\g<1>2026-01-01 00:00:00", xml)),
        "cells": cells,
    }


def main():
    CONF([], default_config_files=[])
    nova.conf.neutron.register_dynamic_opts(CONF)
    recorded = {}
    with (
        fake.LibvirtFixture(),
        mock.patch.multiple("nova.virt.libvirt.host.Host", supports_amd_sev=True, supports_amd_sev_es=True),
        mock.patch.object(
            fake.Connection, "_domain_capability_features", fake.Connection._domain_capability_features_with_SEV
        ),
        mock.patch.object(driver.LibvirtDriver, "_connect_volume"),
        mock.patch("nova.pci.utils.get_ifname_by_pci_address", return_value=cases.INTERFACE),
        mock.patch("nova.virt.libvirt.host.Host.get_vdpa_device_path", return_value=cases.VDPA),
        mock.patch.object(driver.LibvirtDriver, "disk_cachemode", "none"),
        mock.patch(
            "nova.virt.libvirt.imagebackend.Image.resolve_driver_format",
            lambda image: "raw" if CONF.libvirt.images_type == "raw" or image.path.endswith("config") else "qcow2",
        ),
        mock.patch(
            "nova.storage.rbd_utils.RBDDriver",
            return_value=mock.Mock(
                pool="vms", rbd_user="cinder", ceph_conf="", get_mon_addrs=lambda: (["192.0.2.1"], ["6789"])
            ),
        ),
    ):
        for name, case in cases.CASES.items():
            options = [
                (*key.rpartition(".")[::2], value)
                for key, value in (cases.HOST | cases.complete(case)["options"]).items()
            ]
            for group, option, value in options:
                CONF.set_override(option, value, group or None)
            recorded[name] = generate(cases.complete(case))
            for group, option, _ in options:
                CONF.clear_override(option, group or None)
    lines = ",\n".join(f"{json.dumps(name)}: {json.dumps(row)}" for name, row in recorded.items())
    Path(__file__).with_name("nova-34.json").write_text(f"{{\n{lines}\n}}\n")


main()
