"""Adopts the guests of nova-compute without disturbing them.

An adoption only adds records, which nova-compute ignores. It can be repeated until a guest has been changed, and must
be, because nova-compute may have run in between.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path

from kilonova.bus.adoption import AdoptHost, Adoption
from kilonova.bus.guest import GuestSpec
from kilonova.core.errors import Conflict
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import device_paths, domains
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import compute_id, nova_domains, resources
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.network import interfaces, os_vif_ports
from kilonova.virt.libvirt.nova import guest_facts, inspection
from kilonova.virt.libvirt.storage import block_connections, image_cache, image_cache_records, shared_connections
from kilonova.virt.libvirt.storage.ceph import ownership
from kilonova.virt.libvirt.storage.guest_files import QCOW2

LOG = logging.getLogger(__name__)


class AdoptionRefused(Conflict):
    """The agent cannot adopt its host, and has changed nothing there."""

    code, message = "adoption_refused", "The agent cannot adopt host {host}:\n{reasons}"


def is_due(host: Hypervisor, *, is_first_start: bool) -> bool:
    """Return whether the host may be one of Nova's that has to be adopted. Only a conductor knows for sure."""
    if host.adopted is not None:
        return not host.adopted.is_permanent
    with errors.translate(host.name):
        has_guests = not all(is_ours for _, is_ours in nova_domains.list_domains(host))
    return has_guests or (is_first_start and host.node_uuid not in (None, compute_id.derive(host.name)))


def adopt(host: Hypervisor, state_path: Path, ask: Callable[[AdoptHost], Adoption]) -> None:
    """Adopt the host, if it was imported from Nova. Raises AdoptionRefused, GuestFailed, and the errors of `ask`."""
    node_uuid = host.node_uuid or compute_id.derive(host.name)
    known = ask(AdoptHost(host.name, node_uuid))
    if known.other_host:
        _refuse(host, [f"Its compute_id is that of the host {known.other_host}. Set [DEFAULT] host to that name."])
    if known.node is None:
        if host.adopted is not None:
            raise AdoptionRefused(host=host.name, reasons="It was adopted before, but the databases do not have it.")
        return
    _refuse(host, [f"nova-compute runs as process {pid}. Stop it." for pid in _find_nova_compute()])
    with errors.translate(host.name):
        _refuse(host, [f"{row.subject}: {row.problem} {row.remedy}" for row in inspection.inspect_host(host)[1]])
        found = {domain.UUIDString(): (domain, is_ours) for domain, is_ours in nova_domains.list_domains(host)}
        facts = {uuid: guest_facts.read(host, domains.read_xml(domain)) for uuid, (domain, _) in found.items()}
    reply = ask(AdoptHost(host.name, node_uuid, {uuid: row.choices for uuid, row in facts.items()}))
    with errors.translate(host.name):
        specs = {spec.uuid: guest_facts.add_devices(spec, facts[spec.uuid]) for spec in reply.guests}
        problems = (
            f"{inspection.describe(domain)}: {problem} {remedy}"
            for uuid, (domain, is_ours) in found.items()
            if uuid in specs or not is_ours
            for problem, remedy in (
                guest_facts.find_conflicts(host, resources.get_cells(host), facts[uuid], specs[uuid])
                if uuid in specs
                else [guest_facts.UNKNOWN_SERVER]
            )
        )
        _refuse(host, list(problems))
        adopted = AdoptedHost.create(state_path, str(reply.node), node_uuid)
        forget_connections(host, keep=found.keys() - specs.keys())
        for uuid, spec in specs.items():
            _adopt_guest(host, found[uuid][0], spec)
        if reply.finished:
            adopted.make_permanent()
    LOG.info("Host %s is adopted from Nova, with %s guests", host.name, len(specs))


def forget_connections(host: Hypervisor, keep: Collection[str] = ()) -> None:
    """Delete the host's records of ports and volume connections, but for some servers. Nothing is disconnected."""
    for tap, port in os_vif_ports.list_records(host).items():
        if port.server not in keep:
            os_vif_ports.delete_record(host, tap)
    for reference in shared_connections.list_references(host, "*", "*"):
        if reference.marker.name.partition(".")[0] not in keep:
            reference.forget()
    for connection in block_connections.list_all(host):
        if connection.server not in keep:
            block_connections.delete(host, connection)


def _refuse(host: Hypervisor, reasons: list[str]) -> None:
    if reasons:
        raise AdoptionRefused(host=host.name, reasons="\n".join(reasons))


def _find_nova_compute() -> Iterator[int]:
    """Yield the Python processes of that name, except this one, which may have it too. Other containers are hidden."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            names = [Path(os.fsdecode(word)).name for word in (process / "cmdline").read_bytes().split(b"\0")[:2]]
            if names[0].startswith("python") and "nova-compute" in names and int(process.name) != os.getpid():
                yield int(process.name)


def _adopt_guest(host: Hypervisor, domain: Domain, spec: GuestSpec) -> None:
    xml, directory = domains.read_xml(domain), host.get_directory(spec.uuid)
    directory.claim(host.name)
    directory.set_backend(inspection.find_backend(host, xml) or QCOW2)
    ownership.take_running(host, directory)
    base = image_cache.get_backing_name(directory.root_disk)
    for image in filter(None, {spec.image.id, spec.image.properties.get("base_image_ref")}):
        if base == image_cache.get_name(image):
            image_cache_records.add(host, base, image)
    for vif in spec.vifs:
        interfaces.adopt(host, spec.uuid, vif)
    device_paths.adopt_volumes(host, domain, spec.disks)
    domains.set_record(domain, Record.from_spec(spec))
