"""Prepares both hosts for a live migration, and cleans up after it. `live_monitor` runs the transfer.

From preparation (`offer`) until cleanup (`withdraw`), both hosts have a domain for the guest, so both account for its
memory and CPUs.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.live_migration import DriverData, Plan
from kilonova.disk_images import files, qemu_img
from kilonova.virt.driver import GuestNotFound, GuestState, HypervisorUnreachable
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import to_text
from kilonova.virt.libvirt.guest import consoles, domains, lifecycle, passthrough, tpm_encryption
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import cpu_compatibility
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration import destination_xml, file_transfer, live_thread
from kilonova.virt.libvirt.migration.file_transfer import Origin
from kilonova.virt.libvirt.migration.live_migration_data import (
    Description,
    Destination,
    IncomingState,
    LocalDisk,
    OutgoingState,
    get_kernel_id,
    get_state_path,
    has_arrived,
    is_in_post_copy,
    is_post_copy_interrupted,
    read_state,
    write_state,
)
from kilonova.virt.libvirt.network import bandwidth
from kilonova.virt.libvirt.storage import disk_backends, image_cache
from kilonova.virt.libvirt.storage.ceph import ownership
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory
from kilonova.virt.live_migration import CannotMigrate

LOG = logging.getLogger(__name__)

_POST_COPY_SECONDS: Final = 10.0  # how long `land` waits for post-copy to end before the agent must retry


def describe(host: Hypervisor, server: str) -> DriverData:
    """Return the source guest's local disks, machine type and CPU, for the destination to check."""
    xml, origin = domains.read_xml(_get_migratable_domain(host, server)), Origin.for_guest(host, server)
    cpu = next(map(to_text, xml.iterfind("cpu[model]")), None)
    host_cpu = cpu_compatibility.describe_passthrough(host, xml)
    if not host.settings.skip_cpu_compare_on_dest:  # a destination of an earlier release cannot skip the comparison
        cpu = host_cpu or cpu
    machine = next(xml.iterfind("os/type")).attrib["machine"]
    disks = tuple(_list_local_disks(host.get_directory(server), xml))
    description = Description(origin, disks, xml.attrib["type"], machine, cpu, xml.findtext("name"), host_cpu)
    return file_transfer.encode(description, origin)


def offer(host: Hypervisor, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
    """Prepare the destination: check compatibility, create disks and connections, and define a placeholder domain.

    The placeholder has no local disks, so that it cannot damage disks on shared storage.
    """
    source, server = file_transfer.decode(description, Description), guest.uuid
    directory = host.get_directory(server)
    existing = domains.find(host, server)
    if source.origin.host == host.name or (existing is not None and existing.isActive()):
        raise CannotMigrate(reason="the destination already runs a guest of this server")
    _check_hardware(host, source)
    disk_backends.require_supported(host, source.origin.backend)
    lifecycle.remove(host, server, (), keep="pool")  # leftovers of an earlier guest or an earlier call
    shared = directory.path.exists()
    if not shared:
        directory.claim(host.name)
        directory.set_backend(source.origin.backend)
    ownership.expect(host, directory)
    write_state(host, server, IncomingState(migration))
    if not shared:
        _prepare_files(host, server, source)
    name = source.name or domains.format_uuid_name(server)
    domain = lifecycle.define_domain(host, Record.from_spec(guest), lifecycle.connect(host, guest), name)
    paths = (directory.path, *domains.get_disk_files(domains.read_xml(domain)))
    destination = Destination(
        host=host.name,
        uri=host.peer_uri,
        address=host.address,
        kernel=get_kernel_id(),
        directory=str(directory.path),
        shared=shared,
        copied=() if shared else source.disks,
        domain=destination_xml.build_offer(domain.XMLDesc()),
        without_direct_io=tuple(str(path) for path in paths if host.lacks_direct_io(path)),
    )
    return dict(msgspec.to_builtins(destination))


def check(host: Hypervisor, server: str, migration: str, offer: DriverData, block: bool | None) -> Plan:
    """Check on the source host that the prepared destination suits the guest; return the live migration plan.

    offer: the destination's description of what it has prepared.
    block: whether to copy local disks.

    To detect shared storage, the source looks for a file that the destination has written for this migration. Raises
    CannotMigrate if the destination is unsuitable.
    """
    domain, destination = _get_migratable_domain(host, server), msgspec.convert(offer, Destination)
    if destination.shared != (
        read_state(host.get_directory(server).get_migration_state_path(destination.host), migration) is not None
    ):
        raise CannotMigrate(reason="the destination has disks of this server that belong to a third host")
    if block and (destination.shared or host.get_directory(server).pool):
        raise CannotMigrate(reason="block migration cannot be used with shared storage")
    if block is False and destination.copied:
        raise CannotMigrate(reason="the hosts do not share their storage, so local disks need block migration")
    live_thread.build_parameters(host, domain, destination)  # refuses an offer that lacks a device
    tpm_encryption.send_secret(host, domains.read_record(domain).spec, destination.uri)
    try:
        ownership.begin_migration(host, host.get_directory(server))
    except OSError as error:
        raise CannotMigrate(reason=str(error)) from error
    return Plan(migration, domain.maxMemory() * 1024, tuple(disk.size for disk in destination.copied), offer)


def land(host: Hypervisor, server: str, migration: str, handover: DriverData) -> GuestState:
    """Complete a live migration on the destination, and return the guest's state.

    A guest whose post-copy can never finish is forced off.
    """
    domain, note = domains.get(host, server), read_state(get_state_path(host, server), migration)
    if not isinstance(note, IncomingState):
        raise GuestNotFound(server=server)
    if not note.landed:
        host.get_directory(server).claim(host.name)
        ended = domains.wait_until(lambda: not is_in_post_copy(domain), _POST_COPY_SECONDS)
        if not (ended or handover or is_post_copy_interrupted(domain)):  # source unreachable, but still sending
            raise HypervisorUnreachable
        if not ended:
            domains.stop(domain)
        elif handover.get("ran") and domain.state() == [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER]:
            domain.resume()
        _take_disks(host, server)
        _log_downtime(host, domain)
        passthrough.restore(host, domain)
        spec = domains.read_record(domain).spec
        bandwidth.apply(host, spec, spec.vifs)
        with suppress(OSError):  # a full disk must not fail a guest that runs
            write_state(host, server, IncomingState(migration, landed=True))
    return domains.get_state(domain)


def withdraw(host: Hypervisor, server: str, migration: str, disks: Sequence[Disk]) -> bool:
    """Clean up this host after a live migration. Return False and do nothing if the guest runs here."""
    domain, note = domains.find(host, server), read_state(get_state_path(host, server), migration)
    if note is None:
        return True
    if isinstance(note, IncomingState):
        if note.landed or (domain is not None and has_arrived(domain)):
            return False
    elif note.phase != "left" and domain is not None and domain.isActive():
        return False
    elif note.shared_with is not None:
        host.get_directory(server).transfer_ownership(host.name, note.shared_with)
    if isinstance(note, OutgoingState) and note.destination:
        with suppress(OSError):  # `land` takes the disks, unless the destination is down
            ownership.hand_over(host, host.get_directory(server), note.destination)
    lifecycle.remove(host, server, disks, keep="pool")
    for path in (get_state_path(host, server), host.get_directory(server).get_arrival_marker(host.name)):
        path.unlink(missing_ok=True)  # in a shared directory
    return True


def _take_disks(host: Hypervisor, server: str) -> None:
    try:
        ownership.take_running(host, host.get_directory(server))
    except OSError as error:  # the guest has arrived all the same
        LOG.warning("Host %s cannot take the disks of guest %s yet: %s", host.name, server, error)
        raise HypervisorUnreachable from error


def _get_migratable_domain(host: Hypervisor, server: str) -> Domain:
    domain = domains.get(host, server)
    if not domain.isActive():
        raise CannotMigrate(reason="the guest is not running")
    tpm_encryption.check_migratable(host, domains.read_record(domain).spec)
    passthrough.check_migratable(domain)
    return domain


def _list_local_disks(directory: GuestDirectory, xml: ET.Element) -> Iterator[LocalDisk]:
    read_only = {target.get("dev") for target in xml.iterfind("devices/disk[readonly]/target")}
    for path, target in domains.get_disk_files(xml).items():
        if path.parent == directory.path and target not in read_only:
            size = qemu_img.info(path, str(directory.backend)).virtual_size
            yield LocalDisk(path.name, target, size, image_cache.get_backing_name(path))


def _check_hardware(host: Hypervisor, source: Description) -> None:
    """Raise CannotMigrate unless this host's QEMU has the guest's machine type and all features of its CPU."""
    if source.virt_type != host.settings.virt_type:
        raise CannotMigrate(reason=f"the guest needs a host with virt_type {source.virt_type}")
    with errors.translate(host.name, CannotMigrate):
        host.connection.get().getDomainCapabilities(None, None, source.machine, source.virt_type)
    cpu_compatibility.check_incoming(host, source.host_cpu or source.cpu, source.machine)


def _prepare_files(host: Hypervisor, server: str, source: Description) -> None:
    """Create empty disks for QEMU to fill, and fetch the files that it does not send, such as the config drive."""
    directory, origin = host.get_directory(server), source.origin
    for disk in source.disks:
        if disk.image is not None and disk.name != directory.root_disk.name:
            file_transfer.create_from_base(host, origin, disk.image, directory.path / disk.name, disk.size)
        elif disk.image is not None:
            cached = file_transfer.fetch_image(host, origin, disk.image, directory.path)
            image_cache.create_overlay(host, cached, directory.path / disk.name, disk.size)
        else:
            with files.create_atomically(directory.path / disk.name) as partial:
                qemu_img.create(partial, origin.backend, disk.size)
    logs = {name for name in origin.names if name.startswith(directory.console_log.name)}
    others = set(origin.names) - logs - {disk.name for disk in source.disks}
    file_transfer.fetch(host, origin, sorted(others), directory.path)
    if directory.root_disk.name in others and (backing := image_cache.get_backing_name(directory.root_disk)):  # an ISO
        file_transfer.fetch_image(host, origin, backing, directory.path)
    try:
        file_transfer.fetch(host, origin, sorted(logs), directory.path)
    except OSError as error:  # most guests can migrate without SSH between the hosts
        LOG.info("The console log of guest %s stays behind on %s: %s", server, origin.host, error)
    consoles.create_log(host, server)


def _log_downtime(host: Hypervisor, domain: Domain) -> None:
    with suppress(libvirt.libvirtError, KeyError):
        job = domain.jobStats(libvirt.VIR_DOMAIN_JOB_STATS_COMPLETED | libvirt.VIR_DOMAIN_JOB_STATS_KEEP_COMPLETED)
        LOG.info("Guest %s has arrived on %s with a downtime of %d ms", domain.UUIDString(), host.name, job["downtime"])
