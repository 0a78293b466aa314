"""The libvirt secrets that hold the keys of guests, and access to the key manager from which they come.

A secret's usage name is `kilonova.SERVER.PURPOSE`, so the secrets of a guest can be found without its domain.

nova-compute finds a secret by another usage name: the id of the volume, or of the server for a TPM. A host that was
adopted from Nova keeps these names for the way back, and has Kilonova's name in the description.
"""

from __future__ import annotations

import re
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.clients.keys import NOT_INSTALLED, KeyManager, KeyUnreadable
from kilonova.clients.rest import RemoteUnavailable
from kilonova.core import ids
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import add, put, to_text
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt

TPM: Final = "tpm"
"""The purpose of a TPM's secret."""

_PREFIX: Final = "kilonova."
_COMPLETE: Final = "Its value is set."  # libvirt does not tell whether a private secret has a value
_DESCRIBED_NAME: Final = re.compile(r"<description>(kilonova\.[^\s<]+)")


def get_uuid(server: str, purpose: str) -> str:
    """Return the UUID that Kilonova chooses for a guest's secret, which is the same on all hosts."""
    return str(uuid.uuid5(uuid.UUID(server), purpose))


def find_uuid(host: Hypervisor, server: str, purpose: str) -> str | None:
    """Return the UUID of a guest's secret, if the host has it with a value."""
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        for secret in _look_up(host.connection.get(), server, purpose):
            if _COMPLETE in secret.XMLDesc():
                return str(secret.UUIDString())
    return None


def exists(host: Hypervisor, server: str, purpose: str) -> bool:
    """Return whether the host has a guest's secret, with a value."""
    return find_uuid(host, server, purpose) is not None


def define(
    connection: Any,
    server: str,
    purpose: str,
    value: bytes,
    *,
    ephemeral: bool,
    private: bool = True,
    for_nova: str | None = None,
) -> None:
    """Create or replace a guest's secret.

    ephemeral: keep it only in libvirtd's memory.
    private: no client of libvirt can read it.
    for_nova: its UUID, if it is to have the usage name by which nova-compute finds it.
    """
    delete(connection, server, purpose)
    usage = name = _format_name(server, purpose)
    if for_nova:
        other = _look_up_novas(connection, server, purpose)
        if other is not None and purpose == TPM:
            other.undefine()
        if other is None or purpose == TPM:  # a guest that is set aside may need the other secret of a volume
            usage = _get_novas_usage(server, purpose)
    element = ET.Element("secret", ephemeral="yes" if ephemeral else "no", private="yes" if private else "no")
    ET.SubElement(element, "uuid").text = for_nova or get_uuid(server, purpose)
    kind, tag = ("vtpm", "name") if purpose == TPM else ("volume", "volume")
    ET.SubElement(add(element, "usage", type=kind), tag).text = usage
    description = add(element, "description", name)
    connection.secretDefineXML(to_text(element)).setValue(value)
    description.text = f"{name} {_COMPLETE}"
    connection.secretDefineXML(to_text(element))


def adopt(host: Hypervisor, server: str, purpose: str) -> None:
    """Make the secret that nova-compute has defined for a purpose the guest's. Nova can still use it."""
    if (secret := _look_up_novas(host.connection.get(), server, purpose)) is not None:
        element = ET.fromstring(secret.XMLDesc())
        put(element, "description", f"{_format_name(server, purpose)} {_COMPLETE}")
        host.connection.get().secretDefineXML(to_text(element))


def delete(connection: Any, server: str, purpose: str) -> None:
    """Delete a guest's secret, if it exists."""
    for secret in _look_up(connection, server, purpose):
        with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
            secret.undefine()


def list_all(host: Hypervisor) -> list[tuple[str, str]]:
    """Return the server and the purpose of each secret that Kilonova has defined or adopted on the host."""
    names = map(_read_name, host.connection.get().listAllSecrets())
    parts = (name.removeprefix(_PREFIX).partition(".") for name in names if name)
    return [(server, purpose) for server, _, purpose in parts]


def _format_name(server: str, purpose: str) -> str:
    return f"{_PREFIX}{server}.{purpose}"


def _read_name(secret: Any) -> str | None:
    if (usage := str(secret.usageID() or "")).startswith(_PREFIX):
        return usage
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        if ids.is_uuid_like(usage) and (match := _DESCRIBED_NAME.search(secret.XMLDesc())):
            return match[1]
    return None


def _look_up(connection: Any, server: str, purpose: str) -> Iterator[Any]:
    own = None
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        own = connection.secretLookupByUUIDString(get_uuid(server, purpose))
    if own is not None:
        yield own
    novas = _look_up_novas(connection, server, purpose)
    if novas is not None and _read_name(novas) == _format_name(server, purpose):
        yield novas


def _look_up_novas(connection: Any, server: str, purpose: str) -> Any:
    kind = libvirt.VIR_SECRET_USAGE_TYPE_VTPM if purpose == TPM else libvirt.VIR_SECRET_USAGE_TYPE_VOLUME
    try:
        return connection.secretLookupByUsage(kind, _get_novas_usage(server, purpose))
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_NO_SECRET:
            raise
        return None


def _get_novas_usage(server: str, purpose: str) -> str:
    return server if purpose == TPM else purpose.partition(".")[0]


@contextmanager
def use_key_manager(host: Hypervisor, failure: str) -> Iterator[KeyManager]:
    """Yield the host's key manager. Raises GuestAborted or GuestFailed with a reason that begins with `failure`."""
    if host.keys is None:
        raise GuestFailed(reason=f"{failure}: {NOT_INSTALLED}.")
    try:
        yield host.keys
    except KeyUnreadable as error:
        raise GuestAborted(reason=f"{failure}: {error.text}.") from error
    except RemoteUnavailable as error:
        raise GuestFailed(reason=f"{failure}: the key manager is unreachable.") from error
