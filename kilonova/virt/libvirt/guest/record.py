"""What the driver remembers of a guest. It is JSON in the metadata of the domain, so the driver has no database.

Everybody who may connect to libvirt can read it, even on the read-only socket. So it has no secrets.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final
from xml.etree import ElementTree as ET

import msgspec
from msgspec.structs import replace

from kilonova.bus.guest import GuestSpec

NAMESPACE: Final = "urn:kilonova:guest:1"
PREFIX: Final = "kilonova"

_SECRET: Final = re.compile(r"passw|passphrase|token|keyring|(secret|key)$", re.IGNORECASE)

ET.register_namespace(PREFIX, NAMESPACE)


class Record(msgspec.Struct, frozen=True, omit_defaults=True):
    """spec: with the devices that the guest has now. rescue_image: the id of the image, while it is in rescue."""

    spec: GuestSpec
    rescue_image: str | None = None

    @classmethod
    def of(cls, spec: GuestSpec, rescue_image: str | None = None) -> Record:
        """Return the record of a guest that is about to be defined."""
        return cls(_without_secrets(spec), rescue_image)


def element(record: Record, *, qualified: bool = True) -> ET.Element:
    """Return the child of a domain's <metadata>. libvirt's `setMetadata` takes it without its namespace."""
    made = ET.Element(f"{{{NAMESPACE}}}guest" if qualified else "guest")
    public = replace(record, spec=_without_secrets(record.spec))
    made.text = json.dumps(msgspec.to_builtins(public))  # ASCII, since XML forbids some characters that names may have
    return made


def from_element(found: ET.Element) -> Record:
    """Return the reverse of `element`."""
    return msgspec.json.decode(found.text or "", type=Record)


def from_xml(domain_xml: str) -> Record | None:
    """Return the record in the XML of a domain; None for a domain that this driver has not made."""
    found = ET.fromstring(domain_xml).find(f"metadata/{{{NAMESPACE}}}guest")
    return None if found is None else from_element(found)


def _without_secrets(spec: GuestSpec) -> GuestSpec:
    return replace(
        spec,
        existing=False,  # of one command, not of the guest
        admin_password=None,
        user_data=None,
        key_data=None,
        metadata={},
        disks=tuple(replace(disk, connection=_public(disk.connection)) for disk in spec.disks),
        shares=tuple(replace(share, key=None) for share in spec.shares),
    )


def _public(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _public(inner) for key, inner in value.items() if not _SECRET.search(key)}
    return [_public(inner) for inner in value] if isinstance(value, list) else value
