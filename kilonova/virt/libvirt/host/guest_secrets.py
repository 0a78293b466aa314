"""The libvirt secrets that hold the keys of guests, and access to the key manager from which they come.

A secret's usage name is `kilonova.SERVER.PURPOSE`, so the secrets of a guest can be found without its domain.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.clients.keys import NOT_INSTALLED, KeyManager, KeyUnreadable
from kilonova.clients.rest import RemoteUnavailable
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import add, to_text
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt

TPM: Final = "tpm"
"""The purpose of a TPM's secret."""

_PREFIX: Final = "kilonova."
_COMPLETE: Final = "Its value is set."  # libvirt does not tell whether a private secret has a value


def get_uuid(server: str, purpose: str) -> str:
    """Return the UUID of a guest's secret, which is the same on all hosts."""
    return str(uuid.uuid5(uuid.UUID(server), purpose))


def exists(host: Hypervisor, server: str, purpose: str) -> bool:
    """Return whether the host has a guest's secret, with a value."""
    xml = ""
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        xml = host.connection.get().secretLookupByUUIDString(get_uuid(server, purpose)).XMLDesc()
    return _COMPLETE in xml


def define(connection: Any, server: str, purpose: str, value: bytes, *, ephemeral: bool, private: bool = True) -> None:
    """Create or replace a guest's secret.

    ephemeral: keep it only in libvirtd's memory.
    private: no client of libvirt can read it.
    """
    delete(connection, server, purpose)
    element = ET.Element("secret", ephemeral="yes" if ephemeral else "no", private="yes" if private else "no")
    ET.SubElement(element, "uuid").text = get_uuid(server, purpose)
    kind, tag = ("vtpm", "name") if purpose == TPM else ("volume", "volume")
    ET.SubElement(add(element, "usage", type=kind), tag).text = f"{_PREFIX}{server}.{purpose}"
    connection.secretDefineXML(to_text(element)).setValue(value)
    add(element, "description", _COMPLETE)
    connection.secretDefineXML(to_text(element))


def delete(connection: Any, server: str, purpose: str) -> None:
    """Delete a guest's secret, if it exists."""
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        connection.secretLookupByUUIDString(get_uuid(server, purpose)).undefine()


def list_all(host: Hypervisor) -> list[tuple[str, str]]:
    """Return the server and the purpose of each secret that Kilonova has defined on the host."""
    names = (str(secret.usageID() or "") for secret in host.connection.get().listAllSecrets())
    parts = (name.removeprefix(_PREFIX).partition(".") for name in names if name.startswith(_PREFIX))
    return [(server, purpose) for server, _, purpose in parts]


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
