"""Waits for, completes and cancels QEMU block jobs. `target` is a disk's target name, such as vdb."""

from __future__ import annotations

import math
from typing import Final

from kilonova.virt.libvirt.errors import ignore
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt

_PIVOT_TIMEOUT: Final = 60


def is_running(domain: Domain, target: str) -> bool:
    """Return whether a block job is running on the disk."""
    return bool(domain.blockJobInfo(target, 0))


def wait_until_ready(domain: Domain, target: str) -> None:
    """Wait until a block copy has all data and mirrors the guest's writes. Raises OSError if it fails."""

    def ready() -> bool:
        mirror = domains.read_xml(domain).find(f"devices/disk/target[@dev='{target}']/../mirror")
        if mirror is None:
            raise OSError("the copy of the disk failed; its destination may be full")
        return mirror.get("ready") == "yes"

    domains.wait_until(ready, math.inf)


def wait_until_ended(domain: Domain, target: str, seconds: float = math.inf) -> None:
    """Wait until the disk's block job has ended. Only the domain's XML shows whether it succeeded."""
    domains.wait_until(lambda: not is_running(domain, target), seconds)


def pivot(domain: Domain, target: str) -> None:
    """Complete a ready block job, switching the guest to the copy."""
    domain.blockJobAbort(target, libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
    wait_until_ended(domain, target, _PIVOT_TIMEOUT)


def cancel(domain: Domain, target: str) -> None:
    """Cancel the libvirt block job of a disk, if any. The guest keeps using its original disk.

    If the job was a copy that already had all data, the copy remains as a point-in-time snapshot.
    """
    with ignore(libvirt.VIR_ERR_OPERATION_INVALID, libvirt.VIR_ERR_INVALID_ARG):  # the guest or the job has ended
        if is_running(domain, target):
            domain.blockJobAbort(target, 0)
