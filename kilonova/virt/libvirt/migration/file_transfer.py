"""Fetches the files of a guest from another host: by a local copy if both hosts see them, and otherwise over SSH."""

from __future__ import annotations

import logging
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from kilonova.core.errors import KilonovaError
from kilonova.disk_images import files, subprocesses
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import format_uri_host
from kilonova.virt.libvirt.storage import image_cache, image_cache_records
from kilonova.virt.libvirt.storage.guest_files import IMAGE_CACHE, GuestDirectory

LOG = logging.getLogger(__name__)

_SSH: Final = "ssh -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=15"


class Origin(msgspec.Struct, frozen=True):
    """The location of a guest's directory on the source host. names: the files to transfer."""

    host: str
    address: str
    path: str
    names: tuple[str, ...]

    @classmethod
    def for_guest(cls, host: Hypervisor, server: str) -> Origin:
        """Return the location of a guest's directory on this host, from which another host can fetch its files."""
        directory = host.get_directory(server)
        address = host.settings.migration_inbound_addr or host.settings.my_ip or host.address
        return cls(host.name, address.replace("%s", host.name), str(directory.path), directory.data_files)


def fetch(host: Hypervisor, origin: Origin, names: Sequence[str], into: Path) -> None:
    """Copy files from the guest's directory on the source, preserving sparseness, and sync them. Raises OSError."""
    _copy(host, origin, Path(origin.path), names, into)


def fetch_image(host: Hypervisor, origin: Origin, image: str, scratch: Path) -> None:
    """Cache the backing image of a disk: from the image service, or else from the cache of the other host."""
    try:
        image_cache.fetch(host, image)
    except KilonovaError as error:
        LOG.info("Image %s is copied from %s: %s", image, origin.host, error.text)
        with files.locked(cached := image_cache.get_path(host, image)):
            if not cached.exists():
                _copy(host, origin, Path(origin.path).with_name(IMAGE_CACHE), [image], scratch)
                image_cache_records.add(host, image)
                (scratch / image).rename(cached)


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
    pipeline = f'{_SSH} -- "$0" "$1" | tar --extract --no-same-owner --directory "$2"'
    subprocesses.run("bash", "-o", "pipefail", "-c", pipeline, address, send, into)


def _copy_with_rsync(address: str, folder: Path, names: Sequence[str], into: Path) -> None:
    sources = (f"{format_uri_host(address)}:{folder / name}" for name in names)
    subprocesses.run("rsync", "--recursive", "--sparse", "--protect-args", "--rsh", _SSH, "--", *sources, into)


_TRANSPORTS: Final[Mapping[str, Callable[[str, Path, Sequence[str], Path], None]]] = {
    "ssh": _copy_with_ssh,
    "rsync": _copy_with_rsync,
}
