"""Selects the back end of a guest's local disks. `[libvirt] images_type` applies only to guests that have none."""

from __future__ import annotations

from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestFailed, GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.ceph import cluster
from kilonova.virt.libvirt.storage.ceph.rbd_disks import RbdDisks
from kilonova.virt.libvirt.storage.disk_backend import DiskBackend
from kilonova.virt.libvirt.storage.file_disks import Qcow2Disks, RawDisks
from kilonova.virt.libvirt.storage.guest_files import QCOW2, RAW, ROOT_DISK, GuestDirectory


def choose(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> str:
    """Return the back end that a guest has, or else the host's: qcow2, raw or the URL of a Ceph pool.

    Raises GuestFailed if the guest's disks are in Ceph and the host does not use Ceph, and OSError.
    """
    if spec.kept_pool and spec.kept_pool != directory.pool:
        require_supported(host, spec.kept_pool)
    if existing := spec.kept_pool or directory.backend:
        return existing
    return get_default(host)


def get_default(host: Hypervisor) -> str:
    """Return the back end of the host's new guests. Raises OSError."""
    settings = host.settings
    if settings.uses_ceph:
        return cluster.get_pool_url(host)
    copy_on_write = settings.use_cow_images if settings.images_type == "default" else settings.images_type == QCOW2
    return QCOW2 if copy_on_write else RAW


def require_supported(host: Hypervisor, backend: str) -> None:
    """Raise GuestFailed or OSError unless the host can take a guest that has this back end."""
    if backend not in (QCOW2, RAW):
        if not host.settings.uses_ceph:
            raise GuestFailed(reason="the server's disks are in Ceph, and the host does not have images_type = rbd")
        with cluster.open_pool(host, backend):
            pass


def open_backend(host: Hypervisor, directory: GuestDirectory, backend: str | None = None) -> DiskBackend:
    """Return the disks of the guest in a directory. backend: by default, the one that the directory names."""
    backend = backend or directory.backend or QCOW2
    if backend in (QCOW2, RAW):
        return (Qcow2Disks if backend == QCOW2 else RawDisks)(host, directory)
    return RbdDisks(host, directory, backend)


def snapshot(host: Hypervisor, server: str, image: str) -> None:
    """Make the content of a guest's root disk the data of `image` (`virt.driver.Snapshots`)."""
    domain, disks = domains.get(host, server), open_backend(host, host.get_directory(server))
    with errors.translate(server, GuestUnharmed):
        if not disks.exists(ROOT_DISK):
            raise GuestUnharmed(reason="its root disk is missing")
        disks.snapshot(domain, image)
