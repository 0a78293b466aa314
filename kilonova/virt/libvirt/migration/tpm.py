"""Carries the state of a guest's emulated TPM between libvirt's place for it and the guest's directory.

In the directory it moves, stays and is deleted with the disks. While it is there, it is the copy that counts.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import guest_files


def stow(host: Hypervisor, server: str) -> None:
    """Take the state of a guest that is off from libvirt. It is dropped unless the host owns the guest's directory."""
    live, directory = host.tpm_path / server, host.directory(server)
    if live.exists() and directory.owner == host.name and not directory.tpm.exists():
        partial = directory.tpm.with_suffix(guest_files.PARTIAL)
        guest_files.delete(partial)
        _copy(live, partial)
        partial.rename(directory.tpm)
        files.sync(directory.path)
    guest_files.delete(live)


def restore(host: Hypervisor, server: str) -> None:
    """Give libvirt the stowed state of a guest that is about to start."""
    live, stowed = host.tpm_path / server, host.directory(server).tpm
    if stowed.exists():
        partial = stowed.with_suffix(guest_files.PARTIAL)
        guest_files.delete(live)
        guest_files.delete(partial)
        _copy(stowed, live)
        guest_files.delete(stowed.rename(partial))


def _copy(source: Path, target: Path) -> None:
    """The copy is on the disk afterwards, so the source may be deleted."""
    shutil.copytree(source, target)
    for path in (*target.rglob("*"), target, target.parent):
        files.sync(path)
