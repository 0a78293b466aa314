"""The element `nova:instance` of a domain's metadata, by which tools such as Ceilometer find guests and their owners.

The driver only writes it.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

import kilonova
from kilonova.bus.guest import GuestSpec
from kilonova.core import clock, image_properties
from kilonova.virt.libvirt.domain_xml.elements import add

NAMESPACE: Final = "http://openstack.org/xmlns/libvirt/nova/1.1"
PREFIX: Final = "nova"

_UNKNOWN_NAME: Final = "N/A"
_IMAGE_FIELDS: Final = {
    "container_format": "containerFormat", "disk_format": "diskFormat", "min_disk": "minDisk", "min_ram": "minRam",
}  # fmt: skip

ET.register_namespace(PREFIX, NAMESPACE)


def to_element(spec: GuestSpec, *, qualified: bool = True) -> ET.Element:
    """Build the element. qualified: include the XML namespace, which libvirt's `setMetadata` adds itself."""
    instance, root_image = ET.Element("instance"), spec.image.properties.get("base_image_ref", spec.image.id)
    add(instance, "package", version=f"Kilonova {kilonova.__version__}")
    add(instance, "name", spec.name or spec.uuid)
    add(instance, "creationTime", f"{clock.utcnow():%Y-%m-%d %H:%M:%S}")
    _add_flavor(instance, spec)
    _add_image(add(instance, "image", uuid=root_image), spec)
    add(instance, "owner/user", spec.user_name or _UNKNOWN_NAME, uuid=spec.user_id)
    add(instance, "owner/project", spec.project_name or _UNKNOWN_NAME, uuid=spec.project_id)
    add(instance, "root", type="image" if spec.image.id else "volume", uuid=root_image)
    ports = add(instance, "ports")
    for vif in spec.vifs:
        port = add(ports, "port", uuid=vif.id)
        for ip in vif.fixed_ips:
            add(port, "ip", type="fixed", address=ip.address, ipVersion=ip.version)
    for element in instance.iter():
        element.tag = f"{{{NAMESPACE}}}{element.tag}" if qualified else element.tag
        element.text = element.text and _keep_printable(element.text)
        element.attrib = {name: _keep_printable(value) for name, value in element.items()}
    return instance


def _add_flavor(instance: ET.Element, spec: GuestSpec) -> None:
    flavor = add(instance, "flavor", name=spec.flavor.get("name", ""), id=spec.flavor.get("flavorid", ""))
    sizes = {"memory": spec.memory_mb, "disk": spec.root_gb, "swap": spec.swap_mb, "ephemeral": spec.ephemeral_gb}
    for name, amount in (sizes | {"vcpus": spec.vcpus}).items():
        add(flavor, name, amount)
    extra_specs = add(flavor, "extraSpecs")
    for name, value in (spec.flavor.get("extra_specs") or {}).items():
        add(extra_specs, "extraSpec", value, name=name)


def _add_image(image: ET.Element, spec: GuestSpec) -> None:
    stored = spec.image.properties
    for name, tag in _IMAGE_FIELDS.items():
        if stored.get(name) is not None:
            add(image, tag, stored[name])
    properties = add(image, "properties")
    for name in sorted(image_properties.PRESENT_NAMES & stored.keys()):
        add(properties, "property", stored[name], name=name)


def _keep_printable(text: str) -> str:
    """XML cannot hold all characters that names may have."""
    return "".join(filter(str.isprintable, text))
