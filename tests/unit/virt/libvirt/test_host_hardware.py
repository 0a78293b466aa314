"""Discovery of NUMA nodes and PCI devices, with sample hardware that the test machines lack."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree as ET

from kilonova.core.pci.devices import PciDevice
from kilonova.virt.host import CellFacts
from kilonova.virt.libvirt.host import hardware

CAPABILITIES = """
<capabilities><host><topology><cells><cell id='1'>
  <memory unit='KiB'>8192</memory><pages unit='KiB' size='4'>1024</pages><pages unit='KiB' size='2048'>2</pages>
  <cpus><cpu id='1' socket_id='1' siblings='1,3'/><cpu id='2'/><cpu id='3' socket_id='1' siblings='1,3'/></cpus>
</cell></cells></topology></host></capabilities>
"""


def test_a_node_has_its_pages_and_the_cpus_that_are_online() -> None:
    [cell] = hardware.parse_cells(ET.fromstring(CAPABILITIES))
    assert cell == CellFacts(1, 0b1010, (0b1010,), 8, ((4, 1024), (2048, 2)), socket=1)


def test_a_virtual_function_names_its_card(tmp_path: Path) -> None:
    card, function = tmp_path / "0000:81:00.0", tmp_path / "0000:81:02.0"
    for device, node in ((card, "1"), (function, "-1")):
        device.mkdir()
        for name, text in {"vendor": "0x8086", "device": "0x1572", "numa_node": node}.items():
            (device / name).write_text(text + "\n")
    (card / "sriov_totalvfs").touch()
    (card / "net/eno1").mkdir(parents=True)
    (function / "physfn").symlink_to(card)
    assert hardware.list_pci_devices(tmp_path) == (
        PciDevice(card.name, "8086", "1572", "type-PF", 1, devname="eno1"),
        PciDevice(function.name, "8086", "1572", "type-VF", parent=card.name),
    )
