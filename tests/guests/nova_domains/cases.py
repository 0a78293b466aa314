"""Guests whose domain XML is compared with Nova's. Both Kilonova's and Nova's environment import this module.

A case has extra `specs`, `image` properties, `options` by GROUP.NAME, `ports`, `volumes`, and sizes of the flavor.
"""

SERVER = "5e5e5e5e-0000-4000-8000-000000000001"
IMAGE = "1a1a1a1a-0000-4000-8000-000000000001"
SECRET = "5b1e6a52-7c0d-4f39-9a44-0c6f1d2e8b73"
INSTANCES = "/var/lib/compute/instances"
OPTIONS = {"libvirt.swtpm_enabled": True, "libvirt.rbd_user": "cinder", "libvirt.rbd_secret_uuid": SECRET}
HOST = {"instances_path": INSTANCES, "compute.cpu_dedicated_set": "2-7,10-15", "compute.cpu_shared_set": "0-1,8-9"}
ID = 0xC0FFEE
OPTIONS["libvirt.num_pcie_ports"] = 16
FUNCTION, INTERFACE, VDPA = "0000:81:00.2", "enp129s0v0", "/dev/vhost-vdpa-0"
MDEV = "3d3d3d3d-0000-4000-8000-000000000001"


def port(vif_type="ovs", vnic_type="normal", profile=None, **details):
    return {"vif_type": vif_type, "vnic_type": vnic_type, "details": details, "profile": profile or {}}


def function(vif_type, vnic_type, **details):
    profile = {"pci_slot": FUNCTION, "pci_vendor_info": "8086:1520", "physical_network": "physnet1"}
    return port(vif_type, vnic_type, profile, **details)


def volume(device="/dev/vdb", kind="rbd", *, bus=None, device_type=None, boot=None, multiattach=False, **data):
    ceph = {"name": "volumes/v", "hosts": ["192.0.2.1"], "ports": ["6789"], "auth_enabled": True}
    ceph |= {"auth_username": "cinder", "secret_type": "ceph", "secret_uuid": SECRET}
    data = (ceph if kind == "rbd" else {"device_path": "/dev/sdz"}) | data
    connection = {"driver_volume_type": kind, "data": data, "multiattach": multiattach}
    connection["encryption"] = {"provider": "luks", "encryption_key_id": SECRET}
    return {"device": device, "bus": bus, "device_type": device_type, "boot": boot, "connection": connection}


def complete(case):
    """Return the case with defaults, and with ids for its ports and volumes."""
    sizes = {"vcpus": 2, "ephemeral": 0, "swap": 0, "config_drive": False}
    case = sizes | {"specs": {}, "image": {}, "ports": [port()], "volumes": [], "pci": [], "mdevs": []} | case
    ids = [f"{number}" * 8 + "-0000-4000-8000-000000000000" for number in range(1, 10)]
    return case | {
        "options": OPTIONS | case.get("options", {}),
        "ports": [row | {"id": ids[n], "mac": f"fa:16:3e:00:00:0{n}"} for n, row in enumerate(case["ports"])],
        "volumes": [row | {"id": ids[-1 - n]} for n, row in enumerate(case["volumes"])],
        "local_root": not any(row["boot"] == 0 for row in case["volumes"]),
    }


Q35 = {"hw_machine_type": "q35"}
SCSI = {"hw_scsi_model": "virtio-scsi", "hw_disk_bus": "scsi"}
UEFI = Q35 | {"hw_firmware_type": "uefi"}
SOCKET = {"vhostuser_socket": "/run/openvswitch/vhu1", "vhostuser_mode": "server", "vhostuser_ovs_plug": True}
LIMITS = {"total_iops_sec": "100", "read_bytes_sec": "1000000", "total_iops_sec_max": "200"}

CASES = {
    "default": {},
    "emulated": {"options": {"libvirt.virt_type": "qemu"}},
    "q35": {"image": Q35},
    "q35 with default ports": {"options": {"libvirt.hw_machine_type": ["x86_64=q35"], "libvirt.num_pcie_ports": 0}},
    "uefi": {"image": UEFI},
    "secure boot": {"image": UEFI | {"os_secure_boot": "required"}},
    "stateless uefi": {"image": UEFI | {"hw_firmware_stateless": "true"}},
    "boot menu": {"image": {"hw_boot_menu": "true"}},
    "windows": {"image": {"os_type": "windows"}},
    "hidden hypervisor": {"image": {"os_type": "windows"}, "specs": {"hw:hide_hypervisor_id": "true"}},
    "direct kernel boot": {"image": {"kernel_id": IMAGE, "ramdisk_id": IMAGE}},
    "kernel arguments": {"image": {"kernel_id": IMAGE, "os_command_line": "root=/dev/vda1 quiet"}},
    "hpet and pmu": {"image": {"hw_time_hpet": "true", "hw_pmu": "true"}},
    "cpu topology": {"vcpus": 8, "specs": {"hw:cpu_sockets": "2", "hw:cpu_threads": "2"}},
    "cpu limits": {"vcpus": 8, "specs": {"hw:cpu_max_sockets": "2"}},
    "cpu model": {
        "options": {
            "libvirt.cpu_mode": "custom",
            "libvirt.cpu_models": ["Haswell"],
            "libvirt.cpu_model_extra_flags": ["pcid", "-hle"],
        }
    },
    "host passthrough": {"options": {"libvirt.cpu_mode": "host-passthrough"}},
    "cpu quota": {"specs": {"quota:cpu_shares": "512", "quota:cpu_period": "100000", "quota:cpu_quota": "50000"}},
    "address width": {"specs": {"hw:maxphysaddr_mode": "emulate", "hw:maxphysaddr_bits": "42"}},
    "two numa nodes": {"vcpus": 4, "specs": {"hw:numa_nodes": "2"}},
    "pinned cpus": {"vcpus": 4, "specs": {"hw:cpu_policy": "dedicated", "hw:emulator_threads_policy": "isolate"}},
    "realtime": {"specs": {"hw:cpu_policy": "dedicated", "hw:cpu_realtime": "yes", "hw:cpu_realtime_mask": "^0"}},
    "huge pages": {"specs": {"hw:mem_page_size": "2048", "hw:locked_memory": "true"}},
    "video": {"image": {"hw_video_model": "qxl", "hw_video_ram": "32"}, "specs": {"hw_video:ram_max_mb": "64"}},
    "spice": {"options": {"spice.enabled": True, "vnc.enabled": False}},
    "no graphics": {"options": {"vnc.enabled": False}},
    "usb input": {"image": {"hw_input_bus": "usb"}},
    "virtio input": {"image": {"hw_input_bus": "virtio"}},
    "usb controller": {"image": {"hw_input_bus": "virtio"}, "specs": {"hw:usb_model": "nec-xhci"}},
    "sound and watchdog": {"specs": {"hw:sound_model": "ich9", "hw:watchdog_action": "reset"}},
    "guest agent": {"image": {"hw_qemu_guest_agent": "yes"}},
    "limited rng": {"specs": {"hw_rng:rate_bytes": "1024", "hw_rng:rate_period": "2000"}},
    "no rng": {"specs": {"hw_rng:allowed": "false"}},
    "tpm": {"image": Q35, "specs": {"hw:tpm_version": "2.0", "hw:tpm_model": "tpm-crb"}},
    "intel iommu": {"image": Q35 | {"hw_viommu_model": "intel"}},
    "all local disks": {"ephemeral": 1, "swap": 64, "config_drive": True},
    "config drive on q35": {"image": Q35, "config_drive": True},
    "scsi disks": {
        "image": SCSI | {"hw_cdrom_bus": "scsi"},
        "config_drive": True,
        "volumes": [volume("/dev/sdb", bus="scsi")],
    },
    "sata disk": {"image": Q35 | {"hw_disk_bus": "sata"}},
    "ide disk": {"image": {"hw_disk_bus": "ide"}, "config_drive": True},
    "disk quota": {"specs": {"quota:disk_read_iops_sec": "100", "quota:disk_write_bytes_sec": "1000000"}},
    "disks in ceph": {
        "ephemeral": 1,
        "config_drive": True,
        "options": {
            "libvirt.images_type": "rbd",
            "libvirt.hw_disk_discard": "unmap",
            "libvirt.disk_cachemodes": ["network=writeback"],
        },
    },
    "raw disks": {"options": {"libvirt.images_type": "raw"}},
    "boot from volume": {"volumes": [volume("/dev/vda", boot=0), volume()]},
    "volume with discard and qos": {"volumes": [volume(discard=True, qos_specs=LIMITS)]},
    "volume with block sizes": {
        "volumes": [volume(kind="iscsi", logical_block_size="4096", physical_block_size="4096")]
    },
    "read-only multiattach volume": {"volumes": [volume(multiattach=True, access_mode="ro")]},
    "cd-rom volume": {"volumes": [volume("/dev/hdb", bus="ide", device_type="cdrom")]},
    "luks volume": {"volumes": [volume(encrypted=True)]},
    "lun": {
        "image": {"hw_scsi_model": "virtio-scsi"},
        "volumes": [volume("/dev/sdb", "iscsi", bus="scsi", device_type="lun")],
    },
    "no port": {"ports": []},
    "three ports and a volume": {"ports": [port(), port(), port()], "volumes": [volume()]},
    "ports on q35": {"image": Q35, "ports": [port(), port()], "volumes": [volume()]},
    "hybrid port": {"ports": [port(ovs_hybrid_plug=True, port_filter=True)]},
    "routed tap": {"ports": [port("tap")]},
    "e1000": {"image": {"hw_vif_model": "e1000"}},
    "multiqueue": {
        "vcpus": 4,
        "options": {"libvirt.rx_queue_size": 1024},
        "image": {"hw_vif_multiqueue_enabled": "true", "hw_virtio_packed_ring": "true"},
    },
    "port quota": {"specs": {"quota:vif_inbound_average": "1000", "quota:vif_outbound_average": "500"}},
    "vhost-user": {
        "specs": {"hw:mem_page_size": "2048"},
        "ports": [port("vhostuser", **SOCKET)],
        "options": {"libvirt.tx_queue_size": 512},
    },
    "virtual function": {"ports": [function("hw_veb", "direct", vlan="100")]},
    "physical function": {"ports": [function("hostdev_physical", "direct-physical")]},
    "pci passthrough": {"pci": [FUNCTION]},
    "sev": {"image": UEFI, "specs": {"hw:mem_encryption": "true"}},
    "sev-es": {"image": UEFI, "specs": {"hw:mem_encryption": "true", "hw:mem_encryption_model": "amd-sev-es"}},
    "representor": {"ports": [function("ovs", "direct")]},
    "macvtap": {"ports": [function("hw_veb", "macvtap", vlan="100")], "image": {"hw_vif_multiqueue_enabled": "true"}},
    "vdpa": {"ports": [function("ovs", "vdpa")], "options": {"libvirt.rx_queue_size": 512}},
    "vgpu": {"specs": {"resources:VGPU": "1"}, "mdevs": [MDEV]},
}
