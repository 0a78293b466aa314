"""Creates a guest's mediated devices as libvirt node devices, which start again with the host.

A device stays when its guest is removed, and the next guest on that parent device gets it.
"""

from __future__ import annotations

import logging
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core.pci.mdev import MediatedDevice, format_device_name
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.elements import add, to_text
from kilonova.virt.libvirt.domain_xml.host_devices import list_mdevs
from kilonova.virt.libvirt.host import sysfs
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt

LOG = logging.getLogger(__name__)


def ensure(host: Hypervisor, spec: GuestSpec) -> None:
    """Define and start those of a guest's mediated devices that do not exist."""
    for device in list_mdevs(spec):
        if not sysfs.has_mdev(device.uuid):
            _create(host, device)


def _create(host: Hypervisor, device: MediatedDevice) -> None:
    connection, node_device = host.connection.get(), None
    with errors.ignore(libvirt.VIR_ERR_NO_NODE_DEVICE):  # an interrupted call may have defined it
        node_device = connection.nodeDeviceLookupByName(_format_name(device))
    if node_device is None:
        node_device = connection.nodeDeviceDefineXML(build_xml(device), 0)
    node_device.setAutostart(1)
    node_device.create(0)
    LOG.info("Created the mediated device %s of type %s on %s", device.uuid, device.type, device.parent)


def build_xml(device: MediatedDevice) -> str:
    """Build the XML of a mediated device's node device."""
    element = ET.Element("device")
    add(element, "name", _format_name(device))
    add(element, "parent", format_device_name(device.parent))
    capability = add(element, "capability", type="mdev")
    add(capability, "type", id=device.type)
    add(capability, "uuid", device.uuid)
    return to_text(element)


def _format_name(device: MediatedDevice) -> str:
    return f"mdev_{device.uuid.replace('-', '_')}{format_device_name(device.parent).removeprefix('pci')}"
