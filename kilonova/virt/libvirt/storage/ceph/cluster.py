"""Connections to a Ceph cluster, and the operations on its pools. Every failure is a CephFailed."""

from __future__ import annotations

import errno
import json
import logging
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import quote, unquote

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import rados, rbd

LOG = logging.getLogger(__name__)

Image = Any
"""An open `rbd.Image`. The binding has no type annotations."""

_OPERATION_TIMEOUT_S: Final = 30
_FULL: Final = "the Ceph pool for local disks is full"
_REASONS: Final = {
    errno.ETIMEDOUT: "Ceph is unreachable",
    errno.ENOSPC: _FULL,
    errno.EDQUOT: _FULL,
    errno.EPERM: "Ceph has denied access",
    errno.EACCES: "Ceph has denied access",
}
_MONITOR: Final = re.compile(r"\[?(.+?)\]?:(\d+)/\d+")


class CephFailed(OSError):
    """Ceph is unreachable or full, or has refused an operation. The text may be shown to users."""


@dataclass(frozen=True, slots=True)
class Pool:
    """An open pool. Its methods raise the errors of the bindings, which `open_pool` translates."""

    host: Hypervisor
    client: Any
    io: Any
    name: str

    @property
    def url(self) -> str:
        """The pool's URL, with which the locations of Glance's images in it begin."""
        return format_url(self.client.get_fsid(), self.name)

    def run(self, command: str, **arguments: Any) -> Any:
        """Send a command to the monitors, and return its decoded output."""
        code, output, text = self.client.mon_command(json.dumps({"prefix": command, "format": "json"} | arguments), b"")
        if code:
            LOG.warning("Ceph has refused `%s`: %s", command, text)
            raise CephFailed(_REASONS.get(-code, f"Ceph has refused the command {command}"))
        return json.loads(output) if output.strip() else None

    def list_monitors(self) -> tuple[tuple[str, str], ...]:
        """Return the address and port of each monitor."""
        found = (_MONITOR.fullmatch(monitor["addr"]) for monitor in self.run("mon dump")["mons"])
        return tuple((match[1], match[2]) for match in found if match)

    def require_space(self) -> None:
        """Raise CephFailed if the pool or the cluster is full. QEMU would wait for space without a timeout."""
        for row in self.run("osd pool ls", detail="detail"):
            if row["pool_name"] == self.name and "full" in row["flags_names"].split(","):
                raise CephFailed(_FULL)

    @contextmanager
    def open_other(self, name: str) -> Iterator[Pool]:
        """Open another pool of the cluster."""
        with self.client.open_ioctx(name) as io:
            io.set_osdmap_full_try()  # so that an operation on a full pool fails, or frees space, and does not block
            yield Pool(self.host, self.client, io, name)

    @contextmanager
    def open_image(self, name: str, *, snapshot: str | None = None, write: bool = False) -> Iterator[Image]:
        """Open an RBD image. Only with `write` does this client count as one of its users."""
        with rbd.Image(self.io, name, snapshot, read_only=not write) as image:
            yield image

    def has_image(self, name: str, snapshot: str | None = None) -> bool:
        """Return whether an RBD image exists, and has the snapshot if one is given."""
        with suppress(rbd.ImageNotFound), self.open_image(name, snapshot=snapshot):
            return True
        return False

    def list_disks(self, server: str, pattern: str = "disk*") -> list[str]:
        """Return the RBD images of a guest's disks whose names match a glob pattern."""
        return [name for name in rbd.RBD().list(self.io) if fnmatchcase(name, format_image_name(server, pattern))]

    def list_snapshots(self, name: str) -> list[str]:
        """Return the names of an RBD image's snapshots."""
        with self.open_image(name) as image:
            return [row["name"] for row in image.list_snaps()]

    def remove_snapshot(self, name: str, snapshot: str) -> None:
        """Remove a snapshot that has no clones, if it exists."""
        with suppress(rbd.ImageNotFound), self.open_image(name, write=True) as image:
            if image.is_protected_snap(snapshot):
                image.unprotect_snap(snapshot)
            image.remove_snap(snapshot)

    def remove_image(self, name: str) -> None:
        """Remove an RBD image with its snapshots, if it exists. Waits while a client still has it open."""
        settings = self.host.settings
        for _ in range(settings.rbd_destroy_retries + 1):
            with suppress(rbd.ImageNotFound), self.open_image(name) as image:
                if list(image.watchers_list()):  # a client that has died counts for 30 seconds
                    clock.sleep(settings.rbd_destroy_interval)
                    continue
                for snapshot in self.list_snapshots(name):
                    self.remove_snapshot(name, snapshot)
            with suppress(rbd.ImageNotFound):  # also finishes a removal that was interrupted
                rbd.RBD().remove(self.io, name)
            return
        raise CephFailed("a disk in Ceph cannot be deleted, because a client still has it open")


def format_image_name(server: str, disk: str) -> str:
    """Return the name of the RBD image of a guest's disk."""
    return f"{server}_{disk}"


def format_url(*parts: str) -> str:
    """Return the URL of a pool or snapshot from the cluster's id, the pool, and optionally image and snapshot."""
    return "rbd://" + "/".join(quote(part, safe="") for part in parts)


def parse_url(url: str) -> tuple[str, ...]:
    """Return the parts that `format_url` takes; none if the URL has another scheme."""
    return tuple(map(unquote, url.removeprefix("rbd://").split("/"))) if url.startswith("rbd://") else ()


def get_pool_url(host: Hypervisor) -> str:
    """Return the URL of the pool for the host's new guests."""
    with open_pool(host) as pool:
        return pool.url


def create_client(host: Hypervisor) -> Any:
    """Return a `rados.Rados` for `rbd_user` that is not connected yet. Raises ImportError and the binding's errors."""
    settings = host.settings
    timeouts = dict.fromkeys(("rados_mon_op_timeout", "rados_osd_op_timeout"), str(_OPERATION_TIMEOUT_S))
    timeouts["client_mount_timeout"] = str(settings.rbd_connect_timeout)
    return rados.Rados(settings.rbd_user, conffile=settings.images_rbd_ceph_conf, conf=timeouts)


@contextmanager
def open_pool(host: Hypervisor, url: str | None = None) -> Iterator[Pool]:
    """Connect to the host's cluster, and open a pool: by default, that for new guests.

    Errors of the bindings, also in the block, are raised as CephFailed.
    """
    settings = host.settings
    cluster, name = parse_url(url) if url else (None, settings.images_rbd_pool)
    try:
        errors = rados.Error, rbd.Error
    except ImportError as error:
        raise CephFailed("the host lacks Ceph's Python bindings, python3-rados and python3-rbd") from error
    action = "read Ceph's configuration"
    try:
        with ExitStack() as stack:
            client = create_client(host)
            stack.callback(client.shutdown)
            action = "log in to Ceph with its keyring"
            client.connect()
            if cluster not in (None, client.get_fsid()):
                raise CephFailed("the server's disks are in another Ceph cluster than the host's")
            action = "open the Ceph pool for local disks"
            pool = stack.enter_context(Pool(host, client, None, name).open_other(name))
            action = "use a disk in Ceph"
            yield pool
    except errors as error:
        LOG.warning("Host %s could not %s: %s", host.name, action, error)
        raise CephFailed(_REASONS.get(getattr(error, "errno", None) or 0, f"the host could not {action}")) from error
