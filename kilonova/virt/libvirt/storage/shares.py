"""Mounts shares of the shared file system service on the host. Guests get the mount points through virtiofs."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kilonova.bus.guest import Share
from kilonova.virt.driver import GuestUnharmed, ShareFailed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import shared_connections
from kilonova.virt.libvirt.storage.shared_connections import ConnectionReference


def get_mount_point(host: Hypervisor, share: Share) -> Path:
    """Return the directory that virtiofsd serves to the guest."""
    return shared_connections.get_mount_point(host, share.export)


def mount(host: Hypervisor, server: str, share: Share) -> None:
    """Mount an NFS or CephFS share on the host for a guest. Raises ShareFailed."""
    with _translate_errors(host, share, "mounted"), tempfile.NamedTemporaryFile(buffering=0) as secret:
        if share.protocol == "CEPHFS":
            secret.write((share.key or "").encode())  # every user of the host can read a command line
            kind, type_options = (
                "ceph",
                [f"name={share.user}", f"secretfile={secret.name}", *host.settings.ceph_mount_options],
            )
        else:
            kind, type_options = "nfs", [host.settings.nfs_mount_options or ""]
        options = ",".join(filter(None, [*type_options, "nosuid", "nodev"]))  # guests write these files
        shared_connections.mount(host, _get_reference(host, server, share), share.export, "-t", kind, "-o", options)


def adopt(host: Hypervisor, server: str, share: Share, point: Path) -> None:
    """Record that nova-compute has mounted a share for a guest, so that `unmount` ends that."""
    if shared_connections.is_named_after(point, share.export):
        _get_reference(host, server, share).record(str(point))


def remount(host: Hypervisor, server: str, share: Share) -> Path:
    """Mount a share again that a guest had before the host rebooted, and return the mount point. Raises ShareFailed.

    Without the mount, the guest would get the empty directory below it.
    """
    with _translate_errors(host, share, "mounted"):
        if not _get_reference(host, server, share).marker.exists():
            raise OSError("it was taken from the guest; a hard reboot gets the server's present shares")
    mount(host, server, share)
    return get_mount_point(host, share)


def unmount(host: Hypervisor, server: str, share: Share) -> None:
    """Unmount a guest's share unless other guests use it.

    Raises GuestUnharmed if the guest is active, and ShareFailed.
    """
    domain = domains.find(host, server)
    if domain is not None and domain.isActive():
        raise GuestUnharmed(reason="a share can only be taken from a guest that is off")
    with _translate_errors(host, share, "unmounted"):
        shared_connections.unmount(host, _get_reference(host, server, share))


def unmount_all(host: Hypervisor, server: str) -> None:
    """Unmount the shares of a guest that is being removed."""
    for reference in shared_connections.list_references(host, server, "share-*"):
        shared_connections.unmount(host, reference)


def _get_reference(host: Hypervisor, server: str, share: Share) -> ConnectionReference:
    return ConnectionReference.for_device(host, share.export, server, f"share-{share.id}")


@contextmanager
def _translate_errors(host: Hypervisor, share: Share, done: str) -> Iterator[None]:
    try:
        yield
    except (OSError, subprocess.SubprocessError) as error:
        raise ShareFailed(share=share.id, done=done, host=host.name, reason=errors.format_reason(error)) from error
