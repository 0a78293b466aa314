"""Which guests a host has, and what they hold of it, from the records of their domains."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from kilonova.bus.guest import GuestSpec
from kilonova.core import states
from kilonova.virt.driver import GuestState
from kilonova.virt.host import Held, Usage
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains, record
from kilonova.virt.libvirt.host import orphans, resources
from kilonova.virt.libvirt.host.binding import libvirt
from kilonova.virt.libvirt.host.hypervisor import Hypervisor


def guest(host: Hypervisor, server: str) -> GuestState:
    """See `Lifecycle.guest`."""
    return domains.state(domains.get(host, server))


def guests(host: Hypervisor) -> Sequence[GuestState]:
    """See `Lifecycle.guests`. Files without a domain count as a guest in no state, so that somebody removes them."""
    found = {server: GuestState(server, "", states.NOSTATE) for server in sorted(orphans.with_files(host))}
    for domain, noted in domains.all_of(host):
        with errors.ignoring(libvirt.VIR_ERR_NO_DOMAIN):
            found[noted.spec.uuid] = GuestState(noted.spec.uuid, noted.spec.name, domains.power_state(domain))
    return list(found.values())


def usage(host: Hypervisor) -> Usage:
    """What the guests hold, with the memory that QEMU needs for each."""
    specs = _specs(host).values()
    return Usage(
        guests=len({spec.uuid for spec in specs}),
        vcpus=sum(spec.vcpus for spec in specs),
        memory_mb=sum(spec.memory_mb + resources.overhead_mb(host) for spec in specs),
        disk_gb=sum(spec.root_gb + spec.ephemeral_gb for spec in specs),
    )


def held(host: Hypervisor) -> list[Held]:
    """Return the CPUs, memory pages and devices that guests have for themselves."""
    return [
        Held(name, spec.numa_topology, spec.pci_devices)
        for name, spec in _specs(host).items()
        if spec.numa_topology or spec.pci_devices
    ]


def _specs(host: Hypervisor) -> dict[str, GuestSpec]:
    """Return the guests by server, and the versions that resizes have set aside by the names of their directories."""
    specs = {noted.spec.uuid: noted.spec for _, noted in domains.all_of(host)}
    for version in host.other_versions():
        with suppress(FileNotFoundError):
            if (aside := record.from_xml(version.domain_xml.read_text())) is not None:
                specs[version.path.name] = aside.spec
    return specs
