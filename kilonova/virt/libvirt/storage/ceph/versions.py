"""Keeps the two versions of a resized guest in one set of RBD images: the inactive version is a snapshot of each.

A version has the name that `GuestDirectory.version` gives. The functions do nothing for a guest whose disks are files,
raise OSError, and can be repeated after a crash. No guest may use the disks while their version changes.
"""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.ceph import cluster, guest_object
from kilonova.virt.libvirt.storage.ceph.cluster import Pool
from kilonova.virt.libvirt.storage.guest_files import ROOT_DISK, GuestDirectory

_PREFIX: Final = "resize-"


class _Active(msgspec.Struct, frozen=True, tag="version"):
    """The version in the images. restoring: it is still in its snapshots, and the images hold nothing of value."""

    name: str = ""
    restoring: bool = False


def begin_copy(host: Hypervisor, directory: GuestDirectory, original: str) -> None:
    """Keep the disks' content as the version `original`. They belong to the directory's version afterwards."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            server, active = directory.server, _read(pool, directory.server)
            if active not in (_Active(str(directory.version)), _Active(original, restoring=True)):  # an earlier attempt
                _finish_restoring(pool, server, active)
                _remove_snapshots(pool, server, _PREFIX)
                _save(pool, server, original)
            guest_object.write(pool, server, _Active(str(directory.version)))


def restore(host: Hypervisor, directory: GuestDirectory) -> None:
    """Give the disks the content of the directory's version, if they have the other version of the same resize."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            server, active, wanted = directory.server, _read(pool, directory.server), directory.version
            if wanted and wanted != active.name and wanted.partition(".")[0] == active.name.partition(".")[0]:
                if not _is_saved(pool, server, wanted):
                    raise cluster.CephFailed("the snapshots that the resize has made in Ceph are missing")
                if not active.restoring:
                    _save(pool, server, active.name)
                guest_object.write(pool, server, active := _Active(wanted, restoring=True))
            _finish_restoring(pool, server, active)


def discard(host: Hypervisor, directory: GuestDirectory, other: str) -> None:
    """Delete the directory's version. If the disks have it, the next `restore` gives them the `other` version."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            server = directory.server
            if _read(pool, server).name == directory.version and _is_saved(pool, server, other):
                guest_object.write(pool, server, _Active(other, restoring=True))
            _remove_snapshots(pool, server, f"{_PREFIX}{directory.version}")


def remove_saved(host: Hypervisor, directory: GuestDirectory, version: str) -> None:
    """Delete the snapshots of an inactive version."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            _remove_snapshots(pool, directory.server, _PREFIX + version)


def _read(pool: Pool, server: str) -> _Active:
    return guest_object.read(pool, server, _Active) or _Active()


def _list_versioned(pool: Pool, server: str) -> list[str]:
    """Swap is recreated in the size that a version needs, and the config drive does not change."""
    return [*pool.list_disks(server, ROOT_DISK), *pool.list_disks(server, "disk.eph*[0-9]")]


def _is_saved(pool: Pool, server: str, version: str) -> bool:
    return all(pool.has_image(name, _PREFIX + version) for name in _list_versioned(pool, server))


def _save(pool: Pool, server: str, version: str) -> None:
    _remove_snapshots(pool, server, _PREFIX + version)
    for name in _list_versioned(pool, server):
        with pool.open_image(name, write=True) as image:
            image.create_snap(_PREFIX + version)


def _finish_restoring(pool: Pool, server: str, active: _Active) -> None:
    if active.restoring:
        for name in _list_versioned(pool, server):
            with pool.open_image(name, write=True) as image:
                image.rollback_to_snap(_PREFIX + active.name)
        guest_object.write(pool, server, _Active(active.name))
        _remove_snapshots(pool, server, _PREFIX + active.name)


def _remove_snapshots(pool: Pool, server: str, prefix: str) -> None:
    for name in _list_versioned(pool, server):
        for snapshot in pool.list_snapshots(name):
            if snapshot.startswith(prefix):
                pool.remove_snapshot(name, snapshot)
