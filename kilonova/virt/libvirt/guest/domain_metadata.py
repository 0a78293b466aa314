"""The driver's record of a guest, stored as JSON in the domain's metadata instead of a database.

Anyone who can connect to libvirt can read it, even on the read-only socket, so it contains no secrets.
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
    """The data that the driver stores in a domain's metadata.

    spec: the guest's spec with its current devices.
    rescue_image: the rescue image's id while the guest is in rescue.
    """

    spec: GuestSpec
    rescue_image: str | None = None

    @classmethod
    def from_spec(cls, spec: GuestSpec, rescue_image: str | None = None) -> Record:
        """Build a record from a guest's spec, with the secrets removed."""
        return cls(_strip_secrets(spec), rescue_image)


def to_element(record: Record, *, qualified: bool = True) -> ET.Element:
    """Serialize the driver's record of a guest as a child element of the domain's <metadata>.

    qualified: include the XML namespace. libvirt's `setMetadata` needs the element without it.
    """
    node = ET.Element(f"{{{NAMESPACE}}}guest" if qualified else "guest")
    public = replace(record, spec=_strip_secrets(record.spec))
    node.text = json.dumps(msgspec.to_builtins(public))  # ASCII, since XML forbids some characters that names may have
    return node


def from_element(node: ET.Element) -> Record:
    """Parse the driver's record of a guest (its spec and rescue image) from a domain's metadata element."""
    return msgspec.json.decode(node.text or "", type=Record)


def from_xml(domain_xml: str) -> Record | None:
    """Return the driver's record of a guest from a domain's XML; None if this driver did not create the domain."""
    node = ET.fromstring(domain_xml).find(f"metadata/{{{NAMESPACE}}}guest")
    return None if node is None else from_element(node)


def _strip_secrets(spec: GuestSpec) -> GuestSpec:
    return replace(
        spec,
        existing=False,  # these three apply to one command, not to the guest
        replaces_disks=False,
        temporary_image=False,
        admin_password=None,
        user_data=None,
        key_data=None,
        metadata={},
        disks=tuple(replace(disk, connection=strip_secret_keys(disk.connection)) for disk in spec.disks),
        shares=tuple(replace(share, key=None) for share in spec.shares),
    )


def strip_secret_keys(value: Any) -> Any:
    """Return the parameters of a volume's connection without passwords and keys."""
    if isinstance(value, dict):
        return {key: strip_secret_keys(inner) for key, inner in value.items() if not _SECRET.search(key)}
    return [strip_secret_keys(inner) for inner in value] if isinstance(value, list) else value
