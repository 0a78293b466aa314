"""Adopts the guests of nova-compute without disturbing them.

An adoption only adds records, which nova-compute ignores. It can be repeated until a guest has been changed, and must
be, because nova-compute may have run in between. A guest that cannot be adopted is set aside, and tried again at each
start of the agent.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import field
from pathlib import Path
from xml.etree import ElementTree as ET

from kilonova.bus.adoption import AdoptHost, Adoption
from kilonova.bus.guest import GuestSpec
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import device_paths, domains, nova_definitions, tpm_encryption
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import compute_id, guest_secrets, nova_domains, resources, set_aside
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.network import interfaces, os_vif_ports
from kilonova.virt.libvirt.nova import guest_facts, inspection, remedies
from kilonova.virt.libvirt.nova.guest_facts import GuestFacts
from kilonova.virt.libvirt.storage import (
    block_connections,
    image_cache,
    image_cache_records,
    shared_connections,
    shares,
    volume_encryption,
)
from kilonova.virt.libvirt.storage.ceph import ownership
from kilonova.virt.libvirt.storage.guest_files import QCOW2, TPM_KEY

LOG = logging.getLogger(__name__)


class AdoptionRefused(Conflict):
    """The agent cannot adopt its host, and has changed nothing there."""

    code, message = "adoption_refused", "The agent cannot adopt host {host}:\n{reasons}"


@dataclass(slots=True)
class _Candidate:
    """A domain to adopt.

    has_record: an earlier start of the agent has adopted it.
    obstacles: each problem with its remedy.
    """

    domain: Domain
    has_record: bool
    facts: GuestFacts
    obstacles: list[tuple[str, str]] = field(default_factory=list)


def is_due(host: Hypervisor, *, is_first_start: bool) -> bool:
    """Return whether the host may be one of Nova's that has to be adopted. Only a conductor knows for sure."""
    if host.adopted is not None and (host.set_aside or not host.adopted.is_permanent):
        return True
    with errors.translate(host.name):
        has_guests = not all(is_ours for _, is_ours in nova_domains.list_domains(host))
    has_novas_id = host.adopted is None and host.node_uuid not in (None, compute_id.derive(host.name))
    return has_guests or (is_first_start and has_novas_id)


def adopt(
    host: Hypervisor,
    state_path: Path,
    ask: Callable[[AdoptHost], Adoption],
    *,
    share_address: str | None = None,
    is_first_start: bool = True,
) -> None:
    """Adopt the host, if it was imported from Nova. Raises AdoptionRefused, GuestFailed, and the errors of `ask`.

    share_address: the address from which the host mounts shares.
    is_first_start: the host has no state of an agent. A record in a domain has then come with one of Nova's moves.
    """
    node_uuid = host.node_uuid or compute_id.derive(host.name)
    if not _check_host(host, ask(AdoptHost(host.name, node_uuid))):
        return
    with errors.translate(host.name):
        found = nova_domains.list_domains(host)
        has_own_guests = not is_first_start and any(is_ours for _, is_ours in found)
        is_changed = host.adopted.is_permanent if host.adopted else has_own_guests
        guests = _inspect(host, found, is_changed=is_changed)
    choices = {uuid: guest.facts.choices for uuid, guest in guests.items()}
    reply = ask(AdoptHost(host.name, node_uuid, choices, share_address=share_address))
    specs = {spec.uuid: guest_facts.add_devices(spec, guests[spec.uuid].facts) for spec in reply.guests}
    on_host = specs.keys() | reply.failures.keys()
    guests = {uuid: guest for uuid, guest in guests.items() if uuid in on_host or not guest.has_record}
    with errors.translate(host.name):
        adopted = host.adopted if is_changed else None
        adopted = adopted or AdoptedHost.create(state_path, str(reply.node), node_uuid, permanent=is_changed)
        if not is_changed:  # nova-compute may have moved or deleted guests
            forget_connections(host, keep={row.UUIDString() for row, is_ours in found if is_ours} - guests.keys())
        cells = resources.get_cells(host)
        for uuid, guest in guests.items():
            _try_guest(host, cells, guest, specs.get(uuid), reply.failures.get(uuid))
        aside = {uuid: guest for uuid, guest in guests.items() if guest.obstacles}
        usage = {uuid: _describe(guest, specs.get(uuid), has_server=uuid in on_host) for uuid, guest in aside.items()}
    reasons = {uuid: remedies.describe(guest.obstacles, host.get_directory(uuid).path) for uuid, guest in aside.items()}
    ask(AdoptHost(host.name, node_uuid, set_aside=reasons))  # first, because an empty record ends the repetitions
    with errors.translate(host.name):
        adopted.replace_set_aside(usage)
        if reply.finished:
            adopted.make_permanent()
    for uuid, reason in reasons.items():
        LOG.error("Guest %s on host %s is set aside: %s", uuid, host.name, reason)
    LOG.info("Host %s is adopted from Nova, with %s guests", host.name, len(guests) - len(aside))


def forget_connections(host: Hypervisor, keep: Collection[str] = ()) -> None:
    """Delete the host's records of ports and volume connections, but for some servers. Nothing is disconnected."""
    _forget_connections(host, lambda server: server not in keep)


def _forget_connections(host: Hypervisor, is_chosen: Callable[[str], bool]) -> None:
    for tap, port in os_vif_ports.list_records(host).items():
        if is_chosen(port.server):
            os_vif_ports.delete_record(host, tap)
    for reference in shared_connections.list_references(host, "*", "*"):
        if is_chosen(reference.marker.name.partition(".")[0]):
            reference.forget()
    for connection in block_connections.list_all(host):
        if is_chosen(connection.server):
            block_connections.delete(host, connection)


def forget_guest(host: Hypervisor, domain: Domain) -> None:
    """Delete the records in a guest's domain, directory and Ceph pool."""
    directory = host.get_directory(domain.UUIDString())
    if directory.owner == host.name:
        ownership.forget(host, directory)
    if domain.hasManagedSaveImage():
        nova_definitions.delete_saved_record(host, domain)
    if domains.find(host, directory.server) is not None:
        domains.set_record(domain, None)
    if directory.owner == host.name:
        directory.delete_files(TPM_KEY)
        directory.delete_records()


def _check_host(host: Hypervisor, known: Adoption) -> bool:
    """Return whether the host was imported. Raises AdoptionRefused for what concerns all of its guests."""
    if known.other_host:
        _refuse(host, [f"Its compute_id is that of the host {known.other_host}. Set [DEFAULT] host to that name."])
    if known.node is None:
        _refuse(host, ["It was adopted before, but the databases do not have it."] if host.adopted else [])
        return False
    _refuse(host, [f"nova-compute runs as process {pid}. Stop it." for pid in _find_nova_compute()])
    _refuse(host, [f"{row.problem} {row.remedy}" for row in inspection.check_host(host)])
    return True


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


def _inspect(host: Hypervisor, found: Sequence[tuple[Domain, bool]], *, is_changed: bool) -> dict[str, _Candidate]:
    """Inspect the domains that are to be adopted. is_changed: Kilonova's records are newer than Nova's data."""
    guests, confused = {}, inspection.find_confused_volumes([domain for domain, _ in found])
    for domain, has_record in (row for row in found if not (row[1] and is_changed)):
        uuid = domain.UUIDString()
        obstacles = inspection.list_obstacles(host, domain) + confused.get(uuid, [])
        guest = guests[uuid] = _Candidate(domain, has_record, GuestFacts(uuid, domain.name()), obstacles)
        with inspection.reporting_failure(uuid, "read", guest.obstacles):
            guest.facts = guest_facts.read(host, domains.read_xml(domain))
    return guests


def _try_guest(
    host: Hypervisor, cells: Sequence[CellFacts], guest: _Candidate, spec: GuestSpec | None, failure: str | None
) -> None:
    """Adopt a guest, or add the reasons against that to its obstacles, and leave it without Kilonova's records.

    failure: why the conductor has no spec for it, although its server is on this host.
    """
    uuid, obstacles = guest.facts.uuid, guest.obstacles
    if spec is None:
        unreadable = f"Its server cannot be read: {failure}", "Remove the cause; the conductor's log has details."
        obstacles[:] = [unreadable, *obstacles] if failure else [guest_facts.UNKNOWN_SERVER]
    elif not obstacles:
        is_accepted = (host.get_directory(uuid).path / remedies.ADOPT_AS_IT_IS).exists()
        with inspection.reporting_failure(uuid, "adopted", obstacles):
            conflicts = guest_facts.find_conflicts(host, cells, guest.facts, spec)
            obstacles += [row for row in conflicts if not (is_accepted and row[1] == remedies.CHANGE_SETTINGS)]
            if not obstacles:
                _adopt_guest(host, guest.domain, spec)
    if obstacles and (spec is not None or guest.has_record):
        _forget_connections(host, uuid.__eq__)
        with errors.log_cleanup_failure(f"The records of guest {uuid} in Ceph"):
            forget_guest(host, guest.domain)
        if domains.find(host, uuid) is not None:
            domains.set_record(guest.domain, None)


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
    for share in spec.shares:
        for source in xml.iterfind("devices/filesystem/source[@dir]") if domain.isActive() else ():
            shares.adopt(host, spec.uuid, share, Path(source.attrib["dir"]))
    _adopt_keys(host, xml, spec)
    domains.set_record(domain, Record.from_spec(spec))


def _adopt_keys(host: Hypervisor, xml: ET.Element, spec: GuestSpec) -> None:
    for disk in spec.disks:
        element = domains.find_volume(xml, disk.volume_id)
        if element is not None and element.find(".//encryption") is not None:
            guest_secrets.adopt(host, spec.uuid, volume_encryption.get_purpose(disk))
    if (encryption := xml.find("devices/tpm/backend/encryption")) is None:
        host.get_directory(spec.uuid).delete_files(TPM_KEY)
    else:
        tpm_encryption.adopt(host, spec, encryption.attrib["secret"])


def _describe(guest: _Candidate, spec: GuestSpec | None, *, has_server: bool) -> set_aside.SetAsideGuest:
    """Return what a guest occupies. A leftover that is off occupies only files, because nothing starts it."""
    xml = domains.read_xml(guest.domain)
    is_counted = has_server or guest.domain.isActive()
    return set_aside.SetAsideGuest(
        has_server,
        int(xml.findtext("vcpu", "0")) if is_counted else 0,
        int(xml.findtext("memory", "0")) // 1024 if is_counted else 0,
        spec.root_gb + spec.ephemeral_gb if spec else 0,
        set_aside.read_resources(xml, guest.facts.mdevs, spec) if is_counted else None,
        set_aside.list_paths(xml),
        frozenset(filter(None, map(domains.get_volume_id, xml.iterfind("devices/disk"))))
        if is_counted
        else frozenset(),
        set_aside.list_taps(xml),
    )
