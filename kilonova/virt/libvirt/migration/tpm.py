"""Moves the state of a guest's emulated TPM between libvirt's swtpm directory and the guest's directory.

In the guest's directory, the TPM state is migrated, preserved and deleted together with the disks. If both directories
have a copy, the one in the guest's directory wins.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import guest_files


def save(host: Hypervisor, server: str) -> None:
    """Move the emulated TPM state of a stopped guest from libvirt's directory into the guest's directory.

    The state is discarded instead if this host does not own the guest's directory (on shared storage).
    """
    live, directory = host.tpm_path / server, host.get_directory(server)
    if live.exists() and directory.owner == host.name and not directory.tpm.exists():
        partial = directory.tpm.with_suffix(guest_files.PARTIAL)
        guest_files.delete(partial)
        as_root.take_over_tpm(live)
        _copy(live, partial)
        partial.rename(directory.tpm)
        files.sync(directory.path)
    as_root.delete_tpm(live)


def restore(host: Hypervisor, server: str) -> None:
    """Move a guest's saved TPM state back to libvirt before the guest starts."""
    live, saved = host.tpm_path / server, host.get_directory(server).tpm
    if saved.exists():
        partial = saved.with_suffix(guest_files.PARTIAL)
        as_root.delete_tpm(live)
        as_root.take_over_tpm(live)
        guest_files.delete(partial)
        _copy(saved, live)
        guest_files.delete(saved.rename(partial))


def _copy(source: Path, target: Path) -> None:
    """Copy a directory tree and sync it to disk, so that the source may be deleted."""
    shutil.copytree(source, target, dirs_exist_ok=True)
    for path in (*target.rglob("*"), target):
        files.sync(path)
    with suppress(PermissionError):  # only root may open libvirt's directory
        files.sync(target.parent)
