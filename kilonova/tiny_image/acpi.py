r"""An ACPI table that saves more than a second of an emulated boot. The kernel loads it from the initial file system.

In QEMU 7, the machine type pc computes its interrupt routes in a slow loop, which Linux runs for each PCI device.
The table replaces the method with its result, except on q35, which has `PICF`. In ACPI's source language:

    If (!CondRefOf (\PICF)) { CopyObject (\_SB.PCI0._PRT (), \_SB.PCI0._PRT) }
"""

from __future__ import annotations

import struct
from typing import Final

PATH: Final = "kernel/firmware/acpi/routes.aml"
_IF, _NOT, _EXISTS, _NO_TARGET, _COPY = b"\xa0", b"\x92", b"\x5b\x12", b"\x00", b"\x9d"
_ROUTES: Final = b"\\/\x03_SB_PCI0_PRT"
_HEADER: Final = struct.Struct("<4sIBB6s8sI4sI")
_CHECKSUM: Final = 9


def build_table() -> bytes:
    """Build the ACPI table (an SSDT) that precomputes the PCI interrupt routes, as AML bytecode."""
    branch = _NOT + _EXISTS + b"\\PICF" + _NO_TARGET + _COPY + _ROUTES + _ROUTES
    code = _IF + bytes([1 + len(branch)]) + branch
    ssdt = bytearray(_HEADER.pack(b"SSDT", _HEADER.size + len(code), 1, 0, b"TINY", b"ROUTES", 1, b"TINY", 1) + code)
    ssdt[_CHECKSUM] = -sum(ssdt) % 256
    return bytes(ssdt)
