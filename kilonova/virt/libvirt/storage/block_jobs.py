"""Waits for the jobs in which QEMU copies or merges the disk of a running guest. target: the disk's name, as vdb."""

from __future__ import annotations

import math
from typing import Final

from kilonova.virt.libvirt.errors import ignoring
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.binding import Domain, libvirt

_SECONDS_TO_END: Final = 60


def running(domain: Domain, target: str) -> bool:
    """Return whether the disk has a job."""
    return bool(domain.blockJobInfo(target, 0))


def wait_until_ready(domain: Domain, target: str) -> None:
    """Wait until a copy has all data and follows the guest's writes. Raises OSError if the job fails."""

    def ready() -> bool:
        mirror = domains.xml(domain).find(f"devices/disk/target[@dev='{target}']/../mirror")
        if mirror is None:
            raise OSError("the copy of the disk failed; its destination may be full")
        return mirror.get("ready") == "yes"

    domains.wait_until(ready, math.inf)


def wait_until_ended(domain: Domain, target: str, seconds: float = math.inf) -> None:
    """Wait for the end of a job. Only the domain's XML tells whether it has succeeded."""
    domains.wait_until(lambda: not running(domain, target), seconds)


def pivot(domain: Domain, target: str) -> None:
    """End a job that is ready. The guest uses the copy from now on."""
    domain.blockJobAbort(target, libvirt.VIR_DOMAIN_BLOCK_JOB_ABORT_PIVOT)
    wait_until_ended(domain, target, _SECONDS_TO_END)


def cancel(domain: Domain, target: str) -> None:
    """End the disk's job, if it has one. The guest keeps its disk; a copy that was ready stays as of this moment."""
    with ignoring(libvirt.VIR_ERR_OPERATION_INVALID, libvirt.VIR_ERR_INVALID_ARG):  # the guest or the job has ended
        if running(domain, target):
            domain.blockJobAbort(target, 0)
