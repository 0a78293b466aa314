"""Commands to the QEMU guest agent: set a password, freeze and thaw the file systems, shut down.

The agent runs in the guest, which is untrusted, so every command has a timeout.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC
from typing import Final

from kilonova.core import clock, states
from kilonova.core.concurrency import threads
from kilonova.core.image_properties import get_value, is_true
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml import properties
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt

LOG = logging.getLogger(__name__)

_CHANNEL: Final = "devices/channel/target[@name='org.qemu.guest_agent.0']"
_RESPONSE_TIMEOUT: Final = 20


def set_password(host: Hypervisor, server: str, password: str) -> None:
    """Set the guest's admin password. The image property os_admin_user overrides the user name."""
    domain = domains.get(host, server)
    image = domains.read_record(domain).spec.image.properties
    user = image.get("os_admin_user") or ("Administrator" if get_value(image, "os_type") == "windows" else "root")
    if "\0" in user:  # the binding would raise ValueError
        raise GuestUnharmed(reason="its image's property os_admin_user has a null character")
    with _use_agent(domain):
        domain.setUserPassword(user, password)


def quiesce(host: Hypervisor, server: str, on: bool) -> None:
    """Freeze the guest's file systems if `on`, else thaw them."""
    (_freeze if on else _thaw)(domains.get(host, server))


def set_clock(domain: Domain) -> None:
    """Give a guest the host's time after it has not run for a while, if its guest agent runs. Failures are logged."""
    if _get_unavailable_reason(domain) is not None:  # as in a new guest, which is paused until its ports are ready
        return
    seconds, fraction = divmod(clock.utcnow().replace(tzinfo=UTC).timestamp(), 1)
    try:
        with _use_agent(domain):
            domain.setTime({"seconds": int(seconds), "nseconds": int(fraction * 1e9)})
    except GuestUnharmed as error:
        LOG.info("The clock of guest %s is not set: %s", domain.UUIDString(), error.text)


def is_connected(domain: Domain) -> bool:
    """Return whether a guest runs, and its guest agent too."""
    return _get_unavailable_reason(domain) is None


def start_shutdown(domain: Domain) -> None:
    """Ask the guest agent to shut its guest down, and do not wait. Failures are logged.

    libvirt's call lasts until the guest is off, for up to a minute whatever the response timeout, so it has a thread.
    """

    def request() -> None:
        try:
            domain.shutdownFlags(libvirt.VIR_DOMAIN_SHUTDOWN_GUEST_AGENT)
        except libvirt.libvirtError as error:
            LOG.info("The agent of guest %s has not confirmed its shutdown: %s", domain.UUIDString(), error)

    threads.start("guest-shutdown", request)


@contextmanager
def freeze_file_systems(domain: Domain) -> Iterator[None]:
    """Freeze the guest's file systems during the block, if the guest supports it.

    Raises GuestUnharmed if freezing fails and the image has os_require_quiesce.
    """
    try:
        try:
            _freeze(domain)
        except GuestUnharmed as error:
            required = domains.read_record(domain).spec.image.properties.get("os_require_quiesce")
            if is_true(required) and domains.get_power_state(domain) == states.RUNNING:
                raise
            LOG.debug("Guest %s is not frozen: %s", domain.UUIDString(), error.text)
        yield
    finally:  # also after a failure, since the guest may have been merely slow
        try:
            _thaw(domain)
        except GuestUnharmed as error:
            LOG.warning("Guest %s may still be frozen: %s", domain.UUIDString(), error.text)


def _freeze(domain: Domain) -> None:
    with _use_agent(domain):
        try:
            domain.fsFreeze()
        except libvirt.libvirtError as error:
            if "frozen state" not in str(error):  # the guest is already frozen
                raise


def _thaw(domain: Domain) -> None:
    if _get_unavailable_reason(domain) is None:
        with _use_agent(domain):
            domain.fsThaw()


@contextmanager
def _use_agent(domain: Domain) -> Iterator[None]:
    if (obstacle := _get_unavailable_reason(domain)) is not None:
        raise GuestUnharmed(reason=obstacle)
    with errors.translate(domain.UUIDString(), GuestUnharmed):
        domain.agentSetResponseTimeout(_RESPONSE_TIMEOUT)
        yield


def _get_unavailable_reason(domain: Domain) -> str | None:
    """Return the reason why the guest agent is unavailable, or None if it is available."""
    if domains.get_power_state(domain) != states.RUNNING:
        return "the guest is not running"
    if (channel := domains.read_xml(domain).find(_CHANNEL)) is None:
        return properties.NO_GUEST_AGENT
    return None if channel.get("state") == "connected" else "the QEMU guest agent does not run in the guest"
