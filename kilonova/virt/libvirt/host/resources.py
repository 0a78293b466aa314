"""Reads a host's identity, capacity and traits for the `Inventory` protocol, and its CPU times.

CPU, memory and QEMU details are read from libvirt once and cached, so they are available while libvirt restarts.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.conf.load import ConfigError
from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.host import CellFacts, HostIdentity, HostState
from kilonova.virt.libvirt.domain_xml.machine import ARCHITECTURE
from kilonova.virt.libvirt.guest import keys
from kilonova.virt.libvirt.host import compute_id, cpu_compatibility, hardware, sysfs, traits
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage.ceph import capacity
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory

_QEMU_MB: Final = 64  # what an emulating QEMU takes besides the guest's memory and the translated code
_GIB: Final = 1024**3
_QEMU_WITH_PARALLEL_POST_COPY: Final = 10_001_000
_MAX_CONNECTIONS: Final = 255


@dataclass(frozen=True, slots=True)
class _Machine:
    identity: HostIdentity
    vcpus: int
    memory_mb: int
    cells: tuple[CellFacts, ...]
    capabilities: frozenset[str]
    traits: Mapping[str, bool]
    encrypted_guests: Mapping[str, int]
    cpu_model: str | None


def get_identity(host: Hypervisor) -> HostIdentity:
    """Return the host's identity."""
    return _inspect_machine(host).identity


def get_capabilities(host: Hypervisor) -> frozenset[str]:
    """Return the COMPUTE_* traits of the host."""
    return _inspect_machine(host).capabilities


def get_cells(host: Hypervisor) -> tuple[CellFacts, ...]:
    """Return the NUMA nodes of the host."""
    return _inspect_machine(host).cells


def get_cpu_model(host: Hypervisor) -> str | None:
    """Return libvirt's spelling of the CPU model that `cpu_models` selects, or None without that option."""
    return _inspect_machine(host).cpu_model


def get_overhead_mb(host: Hypervisor) -> int:
    """Return QEMU's memory overhead per emulated guest in MiB.

    With KVM it is 0: as in Nova, `reserved_host_memory_mb` covers the overhead.
    """
    return _QEMU_MB + host.settings.tb_cache_size if host.settings.emulated else 0


def get_state(host: Hypervisor) -> HostState:
    """Return the sizes, devices and traits of the host."""
    machine = _inspect_machine(host)
    disk = shutil.disk_usage(next(filter(Path.exists, (host.instances_path, *host.instances_path.parents))))
    total, free = capacity.get(host) if host.settings.uses_ceph else (disk.total, disk.free)
    local_gb = host.disk_gb or total // _GIB
    return HostState(
        vcpus=machine.vcpus,
        memory_mb=machine.memory_mb,
        local_gb=local_gb,
        free_disk_gb=min(free // _GIB, local_gb),
        traits=machine.traits,
        cells=machine.cells,
        devices=sysfs.list_pci_devices(),
        mdevs=sysfs.list_mdev_capacities(),
        encrypted_guests=machine.encrypted_guests,
        overhead_mb=get_overhead_mb(host) * (_count_guests(host) + 1) if host.settings.emulated else 0,
        guest_overhead_mb=get_overhead_mb(host),
    )


def get_cpu_times(host: Hypervisor) -> CpuTimes:
    """Return the CPU times of the machine since its boot."""
    connection = host.connection.get()
    times = connection.getCPUStats(libvirt.VIR_NODE_CPU_STATS_ALL_CPUS)
    _model, _memory, _cpus, frequency, *_ = connection.getInfo()
    return CpuTimes(times["user"], times["kernel"], times["idle"], times["iowait"], frequency)


def _count_guests(host: Hypervisor) -> int:
    directories = (GuestDirectory(path) for path in host.instances_path.glob("*") if ids.is_uuid_like(path.name))
    return sum(directory.owner == host.name for directory in directories)


def has_virt_type(host_caps: ET.Element, kind: str) -> bool:
    """Return whether libvirt's capabilities offer guests with a `virt_type`."""
    return host_caps.find(f"guest/arch[@name='{ARCHITECTURE}']/domain[@type='{kind}']") is not None


def read_domain_capabilities(host: Hypervisor, host_caps: ET.Element) -> ET.Element:
    """Return libvirt's capabilities for the host's guests. Raises ConfigError if it lacks their `virt_type`."""
    if not has_virt_type(host_caps, kind := host.settings.virt_type):
        raise ConfigError(
            f"libvirt cannot run {ARCHITECTURE} guests with [libvirt] virt_type = {kind}. Install qemu-system-x86; "
            "on a host without KVM, set virt_type = qemu."
        )
    return ET.fromstring(host.connection.get().getDomainCapabilities(None, ARCHITECTURE, "q35", kind))


@lru_cache(maxsize=1024)
def _inspect_machine(host: Hypervisor) -> _Machine:
    connection = host.connection.get()
    host_caps = ET.fromstring(connection.getCapabilities())
    domain_caps = read_domain_capabilities(host, host_caps)
    cpu_compatibility.check_options(host, host_caps, domain_caps)
    _check_migration_options(host, connection.getVersion())
    _model, total_mb, vcpus, *_ = connection.getInfo()
    memory_mb = host.memory_mb or total_mb
    return _Machine(
        identity=_build_identity(host, connection.getVersion(), hardware.parse_cpu_info(host_caps)),
        vcpus=vcpus,
        memory_mb=memory_mb,
        cells=tuple(hardware.scale_cell(cell, memory_mb / total_mb) for cell in hardware.parse_cells(host_caps)),
        capabilities=traits.get_compute_traits(host.settings, domain_caps, connection.getVersion()),
        traits=keys.get_traits(host) | traits.get_cpu_traits(cpu_compatibility.list_guest_flags(host, domain_caps)),
        encrypted_guests=hardware.count_encrypted_guests(domain_caps, connection.getVersion()),
        cpu_model=cpu_compatibility.find_model(host),
    )


def _check_migration_options(host: Hypervisor, qemu_version: int) -> None:
    connections = host.settings.live_migration_parallel_connections
    if connections > _MAX_CONNECTIONS:
        raise ConfigError(f"[libvirt] live_migration_parallel_connections exceeds QEMU's limit of {_MAX_CONNECTIONS}.")
    if (
        connections > 1
        and host.settings.live_migration_permit_post_copy
        and qemu_version < _QEMU_WITH_PARALLEL_POST_COPY
    ):
        raise ConfigError(
            "[libvirt] live_migration_parallel_connections above 1 together with live_migration_permit_post_copy "
            "needs QEMU 10.1. An earlier one can lose the guest at the switch to post-copy. Unset one of them."
        )


def _build_identity(host: Hypervisor, version: int, cpu_info: Mapping[str, Any]) -> HostIdentity:
    [booted] = re.findall(r"^btime (\d+)", Path("/proc/stat").read_text(), re.MULTILINE)
    kinds = sorted({"qemu", host.settings.virt_type})
    return HostIdentity(
        host=host.name,
        node=host.adopted.node if host.adopted else host.name,
        uuid=host.node_uuid or compute_id.derive(host.name),
        hypervisor_type="QEMU",
        hypervisor_version=version,
        host_ip=host.settings.my_ip or host.address,
        cpu_info=cpu_info,
        supported_instances=tuple((arch, kind, "hvm") for arch in ("i686", ARCHITECTURE) for kind in kinds),
        booted_at=datetime.fromtimestamp(int(booted), UTC).replace(tzinfo=None).isoformat(),
    )
