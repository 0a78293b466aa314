"""Runs libvirt's blocking live migration call, `migrateToURI3`, in a thread.

The migration is peer-to-peer: the two libvirt daemons carry it out, and continue if the agent dies.
"""

from __future__ import annotations

import logging
from concurrent.futures import Future
from typing import Any
from xml.etree import ElementTree as ET

from kilonova.core.concurrency import threads
from kilonova.virt.libvirt.domain_xml.elements import put, to_text
from kilonova.virt.libvirt.guest import domains, passthrough
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration import destination_xml, dirty_tracking
from kilonova.virt.libvirt.migration.live_migration_data import Destination, get_kernel_id
from kilonova.virt.libvirt.settings import LibvirtSettings, format_uri_host

LOG = logging.getLogger(__name__)


def build_parameters(host: Hypervisor, domain: Domain, to: Destination) -> dict[str, Any]:
    """Build the parameters of `migrateToURI3`. Raises CannotMigrate if the destination lacks a device."""
    running, directory = domain.XMLDesc(libvirt.VIR_DOMAIN_XML_MIGRATABLE), host.get_directory(domain.UUIDString())
    xml = destination_xml.rewrite(running, to.domain, str(directory.path), to.directory, to.without_direct_io)
    persistent, name = ET.fromstring(xml), ET.fromstring(to.domain).findtext("name")
    renamed = name != persistent.findtext("name")  # by an earlier release, or because the name is taken there
    put(persistent, "name", name)
    connections = host.settings.live_migration_parallel_connections
    # With parallel connections, libvirt 9.0 has QEMU compare the certificate of the disks' server with an empty name.
    needs_tls_name = connections > 1 and host.settings.live_migration_with_native_tls
    params = {
        libvirt.VIR_MIGRATE_PARAM_URI: f"tcp://{format_uri_host(to.address)}",
        libvirt.VIR_MIGRATE_PARAM_DEST_XML: xml,
        libvirt.VIR_MIGRATE_PARAM_PERSIST_XML: to_text(persistent),
        libvirt.VIR_MIGRATE_PARAM_DEST_NAME: name if renamed else None,
        libvirt.VIR_MIGRATE_PARAM_BANDWIDTH: host.settings.live_migration_bandwidth,
        libvirt.VIR_MIGRATE_PARAM_PARALLEL_CONNECTIONS: connections if connections > 1 else None,
        libvirt.VIR_MIGRATE_PARAM_TLS_DESTINATION: to.address if needs_tls_name else None,
        libvirt.VIR_MIGRATE_PARAM_MIGRATE_DISKS: [disk.target for disk in to.copied],
    }
    return {name: value for name, value in params.items() if value}


def start(host: Hypervisor, domain: Domain, to: Destination, resume: int = 0) -> Future[None]:
    """Start the live migration in a thread, and return a future that holds libvirt's error if it fails.

    resume: libvirt's flag to resume an interrupted post-copy, or 0.
    """
    future: Future[None] = Future()

    def send() -> None:
        try:
            if not resume:
                passthrough.detach_ports(domain)
            if not resume and not dirty_tracking.is_reliable(host, domains.read_xml(domain)):
                domain.suspend()
            parameters, flags = build_parameters(host, domain, to), _build_flags(host.settings, to) | resume
            domains.for_long_call(host, domain).migrateToURI3(to.uri, parameters, flags)
        except Exception as error:
            LOG.warning("Sending guest %s to %s has failed: %s", domain.UUIDString(), to.host, error)
            future.set_exception(error)
        else:
            future.set_result(None)

    threads.start("libvirt-migrate", send)
    return future


def _build_flags(settings: LibvirtSettings, to: Destination) -> int:
    post_copy = settings.live_migration_permit_post_copy
    flags = {
        libvirt.VIR_MIGRATE_LIVE | libvirt.VIR_MIGRATE_PEER2PEER | libvirt.VIR_MIGRATE_PERSIST_DEST: True,
        libvirt.VIR_MIGRATE_NON_SHARED_INC: bool(to.copied),  # without a list, it would copy volumes onto themselves
        libvirt.VIR_MIGRATE_UNSAFE: to.kernel == get_kernel_id(),  # else libvirt refuses to share a local file system
        libvirt.VIR_MIGRATE_TLS: settings.live_migration_with_native_tls,
        libvirt.VIR_MIGRATE_PARALLEL: settings.live_migration_parallel_connections > 1,
        libvirt.VIR_MIGRATE_POSTCOPY: post_copy,
        libvirt.VIR_MIGRATE_AUTO_CONVERGE: settings.live_migration_permit_auto_converge and not post_copy,
    }
    return sum(flag for flag, on in flags.items() if on)
