"""Checks of `instances_path`: O_DIRECT with the resulting cache mode, and the access of QEMU's user."""

from __future__ import annotations

import os
import pwd
import stat
import subprocess
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.disk_images import direct_io
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.domain_xml.storage import choose_cache_mode
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import lookup
from kilonova.virt.libvirt.storage.guest_files import ROOT_DISK
from kilonova.virt.libvirt.storage.prepared_disk import Drive

_PATH: Final = "[DEFAULT] instances_path, its owner and mode, or its mount"
_CACHE: Final = "Another file system for [DEFAULT] instances_path, or [libvirt] disk_cachemodes = file=writeback"
_ACLS: Final = {"system.posix_acl_access", "system.nfs4_acl"}


def check(report: Report, host: Hypervisor, capabilities: ET.Element | None) -> None:
    """Check the directory of guests. capabilities: those of libvirt; None if it does not answer."""
    if not report.check("O_DIRECT", _PATH, partial(_check_direct_io, host)) or capabilities is None:
        return
    label = capabilities.findtext(f"host/secmodel[model='dac']/baselabel[@type='{host.settings.virt_type}']")
    if label:  # a libvirt without privileges has none, and runs QEMU as its own user
        report.check("access of qemu", _PATH, partial(_check_access, host, label))


def _find_existing(host: Hypervisor) -> Path:
    """Return `instances_path`, or the directory in which the agent will create it."""
    path = host.instances_path.resolve()
    return next(filter(Path.exists, (path, *path.parents)))


def _check_direct_io(host: Hypervisor) -> str:
    settings, directory = host.settings, _find_existing(host)
    if not directory.is_dir():
        raise CheckFailed(f"{directory} is not a directory.")
    try:
        is_supported = direct_io.is_supported(directory)
    except OSError as error:
        raise CheckFailed(f"This user cannot write to {directory}: {error.strerror}.") from error
    fact = f"{directory} {'has' if is_supported else 'lacks'} O_DIRECT"
    if settings.uses_ceph:
        return f"{fact}; the disks of new guests are in Ceph"
    try:
        mode = choose_cache_mode(replace(host, instances_path=directory), Drive("root", str(directory / ROOT_DISK)))
    except GuestFailed as error:
        raise CheckFailed(f"{fact}. Guests cannot start: {error.details['reason']}.", _CACHE) from error
    if not (is_supported or settings.emulated or lookup(settings.disk_cachemodes, "file")):
        raise CheckWarning(f"{fact}, so disks use the host's page cache, with the cache mode {mode}.", _CACHE)
    return f"{fact}; disks get the cache mode {mode}"


def _check_access(host: Hypervisor, label: str) -> str:
    """Check that QEMU may enter all directories down to `instances_path`. label: its ids, as `+UID:+GID`."""
    uid, gid = map(int, label.split(":"))
    name, groups = str(uid), [gid]
    with suppress(KeyError):
        name = pwd.getpwuid(uid).pw_name
        groups = os.getgrouplist(name, gid)
    path = _find_existing(host)
    for directory in dict.fromkeys((*reversed(host.instances_path.parents), *reversed(path.parents), path)):
        if directory.exists() and not _may_enter(directory, uid, gid, groups):
            fix = f"chgrp {gid} {directory} && chmod g+x {directory}"
            raise CheckFailed(f"QEMU's user {name} may not enter {directory}, so guests cannot start.", fix)
    return f"{name} can reach {path}"


def _may_enter(directory: Path, uid: int, gid: int, groups: list[int]) -> bool:
    """Return whether a user may enter a directory. Only root can try it; for others, an ACL counts as permission."""
    if os.geteuid() == 0:
        with suppress(OSError):  # root of a container may be unable to become that user
            command = ["test", "-x", str(directory)]
            return subprocess.call(command, user=uid, group=gid, extra_groups=groups, cwd="/") == 0
    with suppress(OSError):
        if _ACLS.intersection(os.listxattr(directory)):
            return True
    status = directory.stat()
    needed = stat.S_IXUSR if status.st_uid == uid else stat.S_IXGRP if status.st_gid in groups else stat.S_IXOTH
    return uid == 0 or bool(status.st_mode & needed)
