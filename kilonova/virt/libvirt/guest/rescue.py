"""Rescues and unrescues libvirt guests. Both operations rebuild the domain from the guest's spec."""

from __future__ import annotations

from kilonova.bus.guest import GuestSpec, Image
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestState, GuestUnharmed
from kilonova.virt.guest_specs import get_shutdown_timeout
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains, lifecycle, power, rescue_hardware
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.storage import disks


def rescue(host: Hypervisor, guest: GuestSpec, with_image: Image, device: str | None, bus: str | None) -> GuestState:
    """Reboot a guest from a rescue image. The guest keeps running until the rescue disk is ready."""
    domain, directory = domains.find(host, guest.uuid), host.get_directory(guest.uuid)
    disks.require_existing(host, guest, directory)
    if domain is None or domains.read_record(domain).rescue_image != with_image.id:
        spec = rescue_hardware.choose_spec(guest, with_image, device, bus)
        try:
            lifecycle.build_xml(host, Record.from_spec(spec), [rescue_hardware.plan_drive(device, bus)])
        except (GuestAborted, GuestFailed) as error:
            raise GuestUnharmed(reason=error.details["reason"]) from error
        with errors.translate(guest.uuid, GuestUnharmed):
            directory.claim(host.name)
            disks.delete_rescue(host, directory)
            drives = [
                rescue_hardware.set_device(drive, device, bus)
                for drive in disks.prepare_rescue(host, guest, with_image, directory)
            ]
        if domain is not None:
            _shut_down(host, domain, guest)
        replaced = {"kernel", "ramdisk", *(drive.role for drive in drives)}
        drives += [drive for drive in lifecycle.prepare_drives(host, guest) if drive.role not in replaced]
        domain = lifecycle.define_domain(host, Record.from_spec(spec, with_image.id), drives)
    return lifecycle.launch(host, domain)


def unrescue(host: Hypervisor, guest: GuestSpec) -> GuestState:
    """Reboot a rescued guest from its own disks.

    The rescue disk is deleted last, so that a retry can detect an unfinished unrescue.
    """
    domain, directory = domains.get(host, guest.uuid), host.get_directory(guest.uuid)
    if (record := domains.read_record(domain)).rescue_image is not None:
        interfaces.set_links_down(domain)  # or a login that waits for the guest would reach the rescue system
        _shut_down(host, domain, record.spec)  # so that the repairs are written to the disk
    elif not disks.has_rescue(host, directory):
        return domains.get_state(domain)
    started = lifecycle.start(host, guest)
    disks.delete_rescue(host, directory)
    return started


def _shut_down(host: Hypervisor, domain: Domain, guest: GuestSpec) -> None:
    power.shut_down(host, domain, get_shutdown_timeout(guest, host.settings.shutdown_timeout))
