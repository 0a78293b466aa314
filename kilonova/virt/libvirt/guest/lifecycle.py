"""Creates, starts and removes libvirt guests.

The compute agent may be killed after any step. So a domain is defined before its tap devices are created, and undefined
after its tap devices and volume connections are removed. A retry can then read from the domain's metadata what is left
to clean up.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

from msgspec.structs import replace

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.core import states
from kilonova.core.errors import TryAgain
from kilonova.disk_images.files import is_full
from kilonova.virt.driver import GuestFailed, GuestState, GuestUnharmed, Keep
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt import errors, support_matrix
from kilonova.virt.libvirt.domain_xml import device_addresses, domain
from kilonova.virt.libvirt.guest import consoles, device_paths, domains, nova_definitions, save_images, tpm_encryption
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import mediated_devices, resources
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration import dirty_tracking, tpm
from kilonova.virt.libvirt.network import bandwidth, interfaces
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import disks, guest_files, shares, volumes
from kilonova.virt.libvirt.storage.ceph import ownership
from kilonova.virt.libvirt.storage.prepared_disk import Drive

LOG = logging.getLogger(__name__)

OFF_STATES: Final = (states.SHUTDOWN, states.CRASHED)

_STARTING_SECONDS: Final = 60.0
_locks: WeakValueDictionary[tuple[Hypervisor, str], threading.RLock] = WeakValueDictionary()
_locks_lock = threading.Lock()


def start(host: Hypervisor, guest: GuestSpec, *, paused: bool = False) -> GuestState:
    """Create the guest if necessary and start it, optionally paused. Does nothing if it is already active."""
    existing = domains.find(host, guest.uuid)
    if existing is not None:
        starting = [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_STARTING_UP]  # for an agent that was killed
        settled = domains.wait_until(lambda: existing.state() != starting, _STARTING_SECONDS)
        if settled and (now := domains.get_state(existing)).power_state not in OFF_STATES:
            return now
        domains.stop(existing)
    directory = host.get_directory(guest.uuid)
    if not directory.path.exists() and host.list_inactive_versions(guest.uuid):
        raise GuestFailed(reason="its disks were set aside by a resize that has not ended")
    _reject_foreign_domain(host, guest.uuid)
    if guest.existing or guest.kept_pool or existing is not None:
        disks.require_existing(host, guest, directory)
    with _roll_back_on_failure(host, guest, new=existing is None):
        if existing is None and directory.owner != host.name:
            ownership.expect(host, directory)
        directory.claim_tentatively(host.name)
        started = launch(host, define(host, guest), paused=paused)
    if not paused:  # an evacuation starts its guest paused, and may still be undone until `power` is called
        confirm_claim(host, guest.uuid)
    return started


def confirm_claim(host: Hypervisor, server: str) -> None:
    """Make the host's takeover of a guest's disks on shared storage permanent."""
    host.get_directory(server).confirm_claim(host.name)
    ownership.confirm(host, host.get_directory(server))


def validate(
    host: Hypervisor, guest: GuestSpec, cells: Sequence[CellFacts] | None = None, drives: Sequence[Drive] = ()
) -> None:
    """Raise GuestAborted or GuestFailed if the guest's flavor or image is refused. Changes nothing.

    cells: the host's NUMA nodes, if it is another machine.
    drives: those to check with it.
    """
    support_matrix.check(guest)
    if not guest.strict:  # only the image is new
        support_matrix.check(replace(guest, strict=True, flavor={}, vifs=(), disks=(), accelerators=()))
    domain.build_domain_xml(
        host, Record.from_spec(guest), drives, cells=resources.get_cells(host) if cells is None else cells
    )


def has_shared_files(host: Hypervisor, server: str) -> bool:
    """Return whether another host's disks of the guest are in this host's `instances_path` or Ceph pool."""
    return host.get_directory(server).is_shared_with(host.name) or ownership.is_shared(host, server)


def remove(host: Hypervisor, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
    """Remove a guest's domain, connections and share mounts, and the local disks that `keep` does not name."""
    if domains.is_foreign(host, server):
        LOG.warning("The domain %s on %s stays: Kilonova did not create it", server, host.name)
        return
    directory = host.get_directory(server)
    if keep == "nothing":
        _make_room_to_remove(host, server)
    tear_down(host, server, disks, keep_tpm=keep in ("root", "all"))
    shares.unmount_all(host, server)
    if keep == "nothing":
        ownership.release(host, directory, delete=True)
    elif keep in guest_files.DELETED_TO_KEEP:
        ownership.delete_some(host, directory, guest_files.DELETED_TO_KEEP[keep])
    if keep not in guest_files.DELETED_TO_KEEP:
        directory.restore_owner(host.name)
        for version in host.list_inactive_versions(server):
            version.delete()
    if directory.belongs_to(host.name):
        directory.delete(keep)


def define(host: Hypervisor, spec: GuestSpec) -> Domain:
    """Create a guest's missing disks, connect its volumes, and define its domain without starting it."""
    support_matrix.check(spec)
    drives = prepare_drives(host, spec)
    tpm_encryption.prepare(host, spec)
    domain = define_domain(host, Record.from_spec(spec), drives)
    if spec.config_drive:
        addresses = device_addresses.read_addresses(spec, domains.read_xml(domain, inactive=True))
        disks.write_config_drive(host, replace(spec, addresses=addresses))
    return domain


def prepare_drives(host: Hypervisor, spec: GuestSpec) -> list[Drive]:
    """Prepare a guest's local disks and connect its volumes; the config drive is written later.

    Can take minutes if an image must be downloaded.
    """
    directory = host.get_directory(spec.uuid)
    directory.claim(host.name)
    return [*disks.prepare(host, spec, directory), *_connect_volumes(host, spec)]


def define_domain(host: Hypervisor, record: Record, drives: Sequence[Drive], name: str | None = None) -> Domain:
    """Define a domain, or replace its definition. The taps of ports that it no longer has are deleted.

    name: the domain's name, in place of the server's instance name.
    """
    server = record.spec.uuid
    _reject_foreign_domain(host, server)
    with _get_lock(host, server):
        name = domains.choose_name(host, server, name or record.spec.instance_name)
        if (existing := domains.find(host, server)) is not None:
            interfaces.unplug_guest(host, server, domains.read_record(existing).spec.vifs, keep=record.spec.vifs)
            nova_definitions.convert(host, existing)
            name = _rename(host, existing, name)
        return host.connection.get().defineXML(build_xml(host, record, drives, name))


def _rename(host: Hypervisor, domain: Domain, name: str) -> str:
    """Give a domain a new name if it is shut off, and return the name that it has afterwards."""
    if (old := str(domain.name())) == name or domains.get_power_state(domain) != states.SHUTDOWN:
        return old
    domain.rename(name)
    _delete_logs(host, old)
    return name


def build_xml(host: Hypervisor, record: Record, drives: Sequence[Drive], name: str | None = None) -> str:
    """Return the XML of a guest's domain on this host."""
    mounts = {share.tag: shares.get_mount_point(host, share) for share in record.spec.shares}
    port, cells = consoles.find_free_serial_port(host), resources.get_cells(host)
    model = resources.get_cpu_model(host)
    xml = domain.build_domain_xml(
        host, record, drives, name=name, serial_port=port, cells=cells, mounts=mounts, cpu_model=model
    )
    return dirty_tracking.apply_workaround(host, xml, record.spec.memory_mb)


def connect(host: Hypervisor, spec: GuestSpec) -> list[Drive]:
    """Plug the ports and connect the volumes of an incoming guest, and return the volumes' drives."""
    for vif in spec.vifs:
        interfaces.plug(host, spec, vif)
    mediated_devices.ensure(host, spec)
    return _connect_volumes(host, spec)


def launch(host: Hypervisor, domain: Domain, *, paused: bool = False) -> GuestState:
    """Reconnect the devices and ports of a stopped or suspended domain, and start it. Every guest starts here.

    Raises GuestUnharmed if a suspended guest cannot get one of its devices. If the domain dies right after the start,
    the `events` module reports that.
    """
    with _get_lock(host, domain.UUIDString()):
        spec = domains.read_record(domain).spec
        if not domain.isActive():
            nova_definitions.convert(host, domain)
            _refresh_paths(host, domain)
            for vif in spec.vifs:
                interfaces.plug(host, spec, vif)
            tpm.restore(host, spec.uuid)
            mediated_devices.ensure(host, spec)
            consoles.create_log(host, spec.uuid)
            with tpm_encryption.unlocked(host, spec):
                domains.for_long_call(host, domain).createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED if paused else 0)
            save_images.sync(host, domain)  # this start, or the last stop, may have deleted an image
            ownership.record_clients(host, host.get_directory(spec.uuid), running=True)
            bandwidth.apply(host, spec, spec.vifs)
    return GuestState(spec.uuid, spec.name, states.POWER_PAUSED if paused else states.RUNNING)


def tear_down(host: Hypervisor, server: str, disks: Sequence[Disk], *, keep_tpm: bool = True) -> None:
    """Remove a guest's domain, taps, sockets and volume connections, but not its directory."""
    if (running := domains.find(host, server)) is not None:
        domains.stop(running)  # before the lock, since it ends a start that hangs
    with _get_lock(host, server):
        domain, spec = domains.find(host, server), None
        if domain is not None:
            spec = domains.read_record(domain).spec
            domains.stop(domain)
            nova_definitions.convert(host, domain)
        interfaces.unplug_guest(host, server, spec.vifs if spec else ())
        for disk in (*(spec.disks if spec else ()), *disks):
            volumes.disconnect(host, server, disk)
        volumes.disconnect_others(host, server, keep=())
        consoles.delete_sockets(host, server)
        if keep_tpm:
            tpm.save(host, server)
        elif domain is not None:  # this guest will not start again
            _delete_logs(host, domain.name())
        as_root.delete_tpm(host.tpm_path / server)
        if domain is not None:
            domains.undefine(domain)


def _make_room_to_remove(host: Hypervisor, server: str) -> None:
    """On a full disk, delete a guest's disks first: the helpers of os-vif and os-brick need space to start."""
    directory = host.get_directory(server)
    if directory.path.exists() and not directory.is_shared_with(host.name) and is_full(os.statvfs(directory.path)):
        if (domain := domains.find(host, server)) is not None:
            domains.stop(domain)
        directory.delete_files("disk*", "console.log*")


def _refresh_paths(host: Hypervisor, domain: Domain) -> None:
    try:
        with errors.translate(domain.UUIDString()):
            device_paths.refresh(host, domain)
    except GuestFailed as error:
        if domain.hasManagedSaveImage():  # it keeps its memory, and can be resumed once its storage is back
            raise GuestUnharmed(reason=error.details["reason"]) from error
        raise


def _delete_logs(host: Hypervisor, name: str) -> None:
    for suffix in (".log", "-swtpm.log") if host.log_path else ():
        guest_files.delete(Path(f"{host.log_path}/{name}{suffix}"))


def _reject_foreign_domain(host: Hypervisor, server: str) -> None:
    if domains.is_foreign(host, server):
        raise GuestFailed(reason="the host has a domain with this server's id that Kilonova did not create")


def _connect_volumes(host: Hypervisor, spec: GuestSpec) -> list[Drive]:
    volumes.disconnect_others(host, spec.uuid, keep=spec.disks)
    return [volumes.connect(host, spec.uuid, disk) for disk in spec.disks if disk.source == "volume"]


@contextmanager
def _roll_back_on_failure(host: Hypervisor, spec: GuestSpec, *, new: bool) -> Iterator[None]:
    """Roll back the domain and files of a new guest if the block fails, unless the start will be retried."""
    directory = host.get_directory(spec.uuid)
    owner, files = directory.owner, directory.list_files()
    try:
        yield
    except Exception as error:
        if new and not isinstance(error, TryAgain) and not errors.is_connection_lost(error):
            with errors.log_cleanup_failure(f"Guest {spec.uuid}"):  # the directory stays, so that `remove` tries again
                tear_down(host, spec.uuid, spec.disks, keep_tpm=bool(files))
                if owner != host.name:
                    ownership.release(host, directory, delete=not spec.kept_pool)
                if directory.path / guest_files.TPM_KEY not in files:
                    tpm_encryption.delete_key(host, directory, only_new=True)
                for path in directory.list_files() - files - {directory.tpm}:
                    guest_files.delete(path)
                if not directory.list_files():
                    directory.delete()
                elif owner is not None:
                    directory.claim(owner)
        raise


def _get_lock(host: Hypervisor, server: str) -> threading.RLock:
    """Return the guest's lock, which serializes a removal with the short steps of a start.

    It is never held while disks are created.
    """
    with _locks_lock:
        return _locks.setdefault((host, server), threading.RLock())
