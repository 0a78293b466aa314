"""Writes the managed save images of suspended guests, so that they survive a power failure of the host.

libvirt syncs neither the header that marks an image as complete, nor the image's deletion when its guest starts. The
first would lose a guest's memory. The second would bring back memory that no longer matches the guest's disks.
"""

from __future__ import annotations

import logging

from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.privileged import as_root

LOG = logging.getLogger(__name__)


def create(host: Hypervisor, domain: Domain) -> None:
    """Save an active domain's memory, and stop it. After a failure, libvirt resumes the guest."""
    domains.for_long_call(host, domain).managedSave()
    sync(host, domain)


def set_xml(host: Hypervisor, domain: Domain, xml: str) -> None:
    """Replace the XML with which a suspended domain resumes."""
    domain.managedSaveDefineXML(xml)
    sync(host, domain)


def sync(host: Hypervisor, domain: Domain) -> None:
    """Flush a domain's image, or its deletion, to disk. A failure is only logged, because the guest is intact."""
    try:
        as_root.sync_save_image(host.save_path, domain.name())
    except OSError as error:
        LOG.warning("The saved state of %s may be wrong after a power failure: %s", domain.UUIDString(), error)
