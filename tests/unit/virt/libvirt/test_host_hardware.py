"""Discovery of NUMA nodes and PCI devices, with sample hardware that the test machines lack."""

from __future__ import annotations

from xml.etree import ElementTree as ET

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
