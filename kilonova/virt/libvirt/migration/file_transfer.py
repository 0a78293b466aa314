"""Fetches the files of a guest from another host: by a local copy if both hosts see them, and otherwise over SSH."""

from __future__ import annotations

import logging
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec

from kilonova.core.errors import KilonovaError
from kilonova.disk_images import files, qemu_img, subprocesses
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.settings import format_uri_host
from kilonova.virt.libvirt.storage import image_cache, image_cache_records
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, QCOW2, RAW, GuestDirectory

LOG = logging.getLogger(__name__)

T = TypeVar("T")

_NESTED: Final = "with_backend"
_SSH: Final = "ssh -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=15"


class Origin(msgspec.Struct, frozen=True):
    """The location of a guest's directory on the source host.

    names: the files to transfer.
    backend: as `GuestDirectory.backend`.
    images: the id of the image in the root disk's backing file, by the file's name.
    """

    host: str
    address: str
    path: str
    names: tuple[str, ...]
    backend: str = QCOW2
    images: dict[str, str] = {}

    @classmethod
    def for_guest(cls, host: Hypervisor, server: str) -> Origin:
        """Return the location of a guest's directory on this host, from which another host can fetch its files."""
        directory = host.get_directory(server)
        as_root.grant_access(*(directory.path / name for name in directory.data_files))
        address = host.settings.migration_inbound_addr or host.settings.my_ip or host.address
        name = image_cache.get_backing_name(directory.root_disk)
        images = {name: image_cache_records.get_image(host, name) or name} if name else {}
        address, backend = address.replace("%s", host.name), directory.backend or QCOW2
        return cls(host.name, address, str(directory.path), directory.data_files, backend, images)


def encode(data: msgspec.Struct, origin: Origin) -> dict[str, Any]:
    """Serialize data for the destination. Earlier releases take all disks for qcow2, and fail on the nested form."""
    plain = dict(msgspec.to_builtins(data))
    return plain if origin.backend == QCOW2 else {_NESTED: plain}


def decode(data: Mapping[str, Any], kind: type[T]) -> T:
    """Parse the result of `encode`."""
    return msgspec.convert(data.get(_NESTED, data), kind)


def fetch(host: Hypervisor, origin: Origin, names: Sequence[str], into: Path) -> None:
    """Copy files from the guest's directory on the source, preserving sparseness, and sync them. Raises OSError."""
    _copy(host, origin, Path(origin.path), names, into)


def fetch_image(host: Hypervisor, origin: Origin, name: str, scratch: Path) -> Path:
    """Cache the backing file of a disk: from the image service, or else from the cache of the other host."""
    image, cached = origin.images.get(name, name), image_cache.get_path(host, name)
    try:
        image_cache.fetch(host, image, name=name)
    except KilonovaError as error:
        LOG.info("Image %s is copied from %s: %s", image, origin.host, error.text)
        with files.locked(cached):
            if not cached.exists():
                _copy(host, origin, Path(origin.path).with_name(IMAGE_CACHE), [name], scratch)
                image_cache_records.add(host, name, image)
                (scratch / name).rename(cached)
    return cached


def create_from_base(host: Hypervisor, origin: Origin, base: str, path: Path, size: int) -> None:
    """Create a disk with the content of a backing file on the other host, for an ephemeral or swap disk of Nova.

    This host's file of that name has other content, because each host of Nova formats its own.
    """
    copied = path.with_name(image_cache.get_path(host, base).name)
    try:
        _copy(host, origin, Path(origin.path).with_name(IMAGE_CACHE), [copied.name], path.parent)
        with files.create_atomically(path) as partial:
            qemu_img.convert(copied, RAW, partial, QCOW2)
            qemu_img.resize(partial, QCOW2, size)
    finally:
        copied.unlink(missing_ok=True)


def _copy(host: Hypervisor, origin: Origin, folder: Path, names: Sequence[str], into: Path) -> None:
    if not names:
        return
    if GuestDirectory(Path(origin.path)).owner == origin.host:  # the directory is on shared storage
        files.require_space(into / names[0], sum((folder / name).stat().st_blocks * 512 for name in names))
        subprocesses.run(
            "cp", "-R", "--reflink=auto", "--remove-destination", "-t", into, *(folder / name for name in names)
        )
    else:
        _TRANSPORTS[host.settings.remote_filesystem_transport](origin.address, folder, names, into)
    for path in (*into.rglob("*"), into):
        files.sync(path)


def _copy_with_ssh(address: str, folder: Path, names: Sequence[str], into: Path) -> None:
    """Copy files over SSH with tar, because scp does not preserve sparse files."""
    send = shlex.join(["tar", "--create", "--sparse", "--directory", str(folder), "--", *names])
    send += " || test $? = 1"  # a running guest has changed its log, or its UEFI variables, which QEMU sends again
    pipeline = f'{_SSH} -- "$0" "$1" | tar --extract --no-same-owner --directory "$2"'
    subprocesses.run("bash", "-o", "pipefail", "-c", pipeline, address, send, into)


def _copy_with_rsync(address: str, folder: Path, names: Sequence[str], into: Path) -> None:
    sources = (f"{format_uri_host(address)}:{folder / name}" for name in names)
    subprocesses.run("rsync", "--recursive", "--sparse", "--protect-args", "--rsh", _SSH, "--", *sources, into)


_TRANSPORTS: Final[Mapping[str, Callable[[str, Path, Sequence[str], Path], None]]] = {
    "ssh": _copy_with_ssh,
    "rsync": _copy_with_rsync,
}
