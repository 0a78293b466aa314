"""Changes the power state of guests. A suspended guest is an inactive domain with a managed save image."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

from kilonova.core import clock, states
from kilonova.virt.driver import GuestNotRunning, GuestState, GuestUnharmed, PowerTarget
from kilonova.virt.guest_specs import get_shutdown_timeout
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains, guest_agent, lifecycle, passthrough, save_images
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.storage.ceph import ownership

_POWER_BUTTON_INTERVAL: Final = 2.0  # seconds: a guest that is still booting does not notice its power button


def power(host: Hypervisor, server: str, state: PowerTarget, timeout: int) -> GuestState:
    """Change a guest's power state and return the result.

    Raises GuestNotRunning on a request to pause or suspend a stopped guest.
    """
    domain = domains.get(host, server)
    guest = domains.get_state(domain)
    if state in ("paused", "suspended") and guest.power_state in lifecycle.OFF_STATES:
        raise GuestNotRunning(server=server, state=state)
    lifecycle.confirm_claim(host, server)
    reached = _TARGETS[state](host, domain, timeout)
    if reached == states.SHUTDOWN:  # or the next owner of the disks would blocklist clients that have ended
        ownership.record_clients(host, host.get_directory(server), running=False)
    return replace(guest, power_state=reached)


def shut_down(host: Hypervisor, domain: Domain, timeout: int) -> int:
    """Shut a guest down, force it off after `timeout` seconds, and return its power state.

    Its guest agent is asked as soon as it is connected. The ACPI power button follows: a guest may ignore either.
    The image property os_shutdown_timeout overrides the timeout. Raises GuestUnharmed if a concurrent hard reboot or
    removal stops the guest first.
    """
    server, run = domain.UUIDString(), domain.ID()

    def ended() -> bool:
        now = domains.find(host, server)
        stopped = now is not None and domains.get_power_state(now) != states.RUNNING  # the cause is checked afterwards
        if now is None or now.ID() not in (run, -1) or _is_changed_by_command(now, domain):
            raise GuestUnharmed(reason="another command has switched it off meanwhile")
        return stopped

    if timeout and domains.get_power_state(domain) == states.RUNNING:
        deadline = clock.monotonic() + get_shutdown_timeout(domains.read_record(domain).spec, timeout)
        has_asked_agent = False
        while not ended() and (remaining := deadline - clock.monotonic()) > 0:
            with suppress(libvirt.libvirtError):  # `ended` finds out why
                if not has_asked_agent and guest_agent.is_connected(domain):
                    has_asked_agent = True
                    guest_agent.start_shutdown(domain)
                else:
                    domain.shutdownFlags(libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN)
            domains.wait_until(ended, min(remaining, _POWER_BUTTON_INTERVAL))
    domains.stop(domain)
    return states.SHUTDOWN


def crash_dump(host: Hypervisor, server: str) -> None:
    """Inject a non-maskable interrupt into the guest to trigger a crash dump."""
    with errors.translate(server, GuestUnharmed):
        domains.get(host, server).injectNMI()


def _is_changed_by_command(now: Domain, before: Domain) -> bool:
    """Return whether a domain that was running has since been destroyed, defined anew, or is starting again."""
    state = now.state()
    if state == [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_UNKNOWN]:
        return bool(before.connect().isAlive())  # a restart of libvirt also resets the reason
    return state in (
        [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_DESTROYED],
        [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_STARTING_UP],
    )


def _run(host: Hypervisor, domain: Domain, _timeout: int) -> int:
    if domains.get_power_state(domain) == states.CRASHED:
        domains.stop(domain)
    has_waited = domains.get_power_state(domain) in (states.POWER_PAUSED, states.POWER_SUSPENDED)
    if not domain.isActive():
        lifecycle.launch(host, domain, paused=has_waited)  # it must not write while its old image could come back
    now, _reason = domain.state()
    if now == libvirt.VIR_DOMAIN_PAUSED:
        domain.resume()
    elif now == libvirt.VIR_DOMAIN_PMSUSPENDED:
        domain.pMWakeup()
    passthrough.restore(host, domain)
    if has_waited:
        guest_agent.set_clock(domain)
    return states.RUNNING


def _pause(_host: Hypervisor, domain: Domain, _timeout: int) -> int:
    with errors.translate(domain.UUIDString(), GuestUnharmed):
        domain.suspend()
    return states.POWER_PAUSED


def _suspend(host: Hypervisor, domain: Domain, _timeout: int) -> int:
    if domain.isActive():
        try:
            passthrough.detach_all(domain)
            with errors.translate(domain.UUIDString(), GuestUnharmed):
                save_images.create(host, domain)
        except GuestUnharmed:
            passthrough.restore(host, domain)
            raise
    else:  # the command was interrupted
        domain.managedSaveGetXMLDesc()  # fails if the image is incomplete
        save_images.sync(host, domain)
    return states.POWER_SUSPENDED


def _reboot(host: Hypervisor, domain: Domain, timeout: int) -> int:
    shut_down(host, domain, timeout)
    return _run(host, domain, timeout)


_TARGETS: Final[Mapping[PowerTarget, Callable[[Hypervisor, Domain, int], int]]] = {
    "running": _run,
    "paused": _pause,
    "suspended": _suspend,
    "shutdown": shut_down,
    "reboot-soft": _reboot,
}
