"""Lists a host's guests and their resource usage, from the guest specs stored in their domains' metadata."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from kilonova.bus.guest import GuestSpec
from kilonova.core import states
from kilonova.virt.driver import GuestState
from kilonova.virt.host import DedicatedResources, Usage
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domain_metadata, domains
from kilonova.virt.libvirt.host import guest_list, orphans, resources
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.host.set_aside import SetAsideGuest


def get_guest(host: Hypervisor, server: str) -> GuestState:
    """Return the current state of a guest. Raises GuestNotFound."""
    return domains.get_state(domains.get(host, server))


def get_spec(host: Hypervisor, server: str) -> GuestSpec:
    """Return the spec in a guest's domain. Raises GuestNotFound."""
    return domains.read_record(domains.get(host, server)).spec


def list_guests(host: Hypervisor) -> Sequence[GuestState]:
    """List the guests of a host.

    A guest directory without a libvirt domain is listed as a guest in state NOSTATE, so that it gets cleaned up.
    """
    by_server = {
        server: GuestState(server, "", states.NOSTATE) for server in sorted(orphans.list_servers_with_files(host))
    }
    for domain, guest_record in domains.list_with_records(host):
        with errors.ignore(libvirt.VIR_ERR_NO_DOMAIN):
            by_server[guest_record.spec.uuid] = domains.get_state(domain, guest_record)
    return list(by_server.values())


def get_usage(host: Hypervisor) -> Usage:
    """Return the resources that the host's guests use, including QEMU's memory overhead."""
    specs, aside = _read_specs(host).values(), host.set_aside.values()
    guests: list[GuestSpec | SetAsideGuest] = [*specs, *aside]
    return Usage(
        guests=len({spec.uuid for spec in specs}) + len(aside),
        vcpus=sum(guest.vcpus for guest in guests),
        memory_mb=sum(guest.memory_mb + resources.get_overhead_mb(host) for guest in guests),
        disk_gb=sum(spec.root_gb + spec.ephemeral_gb for spec in specs) + sum(guest.disk_gb for guest in aside),
    )


def list_dedicated_resources(host: Hypervisor) -> list[DedicatedResources]:
    """List the CPUs, memory pages and PCI devices that are dedicated to each guest."""
    held = (DedicatedResources.from_spec(name, spec) for name, spec in _read_specs(host).items())
    return list(filter(None, (*held, *(guest.resources for guest in host.set_aside.values()))))


def _read_specs(host: Hypervisor) -> dict[str, GuestSpec]:
    """Return the specs of the host's guests by server id.

    During a resize, a host may have both the original guest and its resized copy. The inactive one is keyed by its
    directory name instead.
    """
    specs = {server: guest.spec for server, guest in guest_list.get(host).read().items()}
    for version in host.list_inactive_versions():
        with suppress(FileNotFoundError):
            if (inactive := domain_metadata.from_xml(version.domain_xml.read_text())) is not None:
                specs[version.path.name] = inactive.spec
    return specs
