"""The back end rbd, whose disks are RBD images that QEMU opens directly."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kilonova.bus.guest import Disk
from kilonova.core.data_classes import dataclass
from kilonova.disk_images import checks, files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, rbd
from kilonova.virt.libvirt.storage import image_cache
from kilonova.virt.libvirt.storage.ceph import cluster, glance_images, rbd_snapshots, transfer
from kilonova.virt.libvirt.storage.ceph.cluster import Pool
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory
from kilonova.virt.libvirt.storage.prepared_disk import Drive, Role


@dataclass(frozen=True, slots=True)
class RbdDisks:
    """A `DiskBackend` in the Ceph pool at `url`. A root disk is a clone of Glance's image, or else a copy."""

    host: Hypervisor
    directory: GuestDirectory
    url: str

    def exists(self, name: str) -> bool:
        with cluster.open_pool(self.host, self.url) as pool:
            return pool.has_image(self._get_image_name(name))

    def get_size(self, name: str) -> int:
        with cluster.open_pool(self.host, self.url) as pool, pool.open_image(self._get_image_name(name)) as image:
            return int(image.size())

    def create_from_image(self, name: str, image: str, limit: int | None, *, independent: bool = False) -> None:
        with self._create(name) as (pool, partial):
            if (found := glance_images.find_cloneable(pool, image)) is None:
                if self.host.settings.never_download_image_if_on_rbd:
                    raise checks.ImageRefused(why="it is not a raw image in the host's Ceph cluster")
                transfer.import_file(pool, image_cache.fetch(self.host, image, limit), partial)
                return
            with pool.open_other(found.pool) as source:
                with source.open_image(found.image, snapshot=found.snapshot) as parent:
                    checks.check_fits(parent.size(), limit)
                transfer.clone(source, found.image, found.snapshot, pool, partial)
            if independent:
                with pool.open_image(partial, write=True) as clone:
                    clone.flatten()

    def create_from_file(self, name: str, raw: Path) -> None:
        with self._create(name) as (pool, partial):
            transfer.import_file(pool, raw, partial)

    def reuse(self, name: str, image: str) -> None:
        """Do nothing: Ceph keeps the parent of a clone."""

    def grow(self, name: str, size: int) -> None:
        if self.get_size(name) < size:
            with (
                cluster.open_pool(self.host, self.url) as pool,
                pool.open_image(self._get_image_name(name), write=True) as image,
            ):
                image.resize(size)

    def delete(self, pattern: str) -> None:
        with cluster.open_pool(self.host, self.url) as pool:
            rbd_snapshots.remove_disks(pool, self.directory.server, pattern)

    def get_drive(self, name: str, role: Role, disk: Disk) -> Drive:
        user, secret = self.host.settings.rbd_user, self.host.settings.rbd_secret_uuid
        with cluster.open_pool(self.host, self.url) as pool:
            source, monitors = f"{pool.name}/{self._get_image_name(name)}", pool.list_monitors()
        auth = (user, "ceph", secret) if user and secret else None
        return Drive(role, source, disk=disk, type="network", protocol="rbd", hosts=monitors, auth=auth)

    def snapshot(self, domain: Domain, image: str) -> None:
        rbd_snapshots.take(self.host, self.directory, domain, image)

    def _get_image_name(self, name: str) -> str:
        return cluster.format_image_name(self.directory.server, name)

    @contextmanager
    def _create(self, name: str) -> Iterator[tuple[Pool, str]]:
        """Yield the pool and a temporary name. The image that the block creates gets the disk's name when complete."""
        partial = self._get_image_name(name + files.PARTIAL)
        with cluster.open_pool(self.host, self.url) as pool:
            pool.remove_image(partial)
            try:
                yield pool, partial
            except Exception:
                with suppress(rbd.Error, OSError):
                    pool.remove_image(partial)
                raise
            rbd.RBD().rename(pool.io, partial, self._get_image_name(name))
