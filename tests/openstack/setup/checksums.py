"""Turns checksum offload off in the namespaces of a host, as Neutron creates them.

The userspace datapath of Open vSwitch passes TCP on with unfinished checksums, and guests would drop it.
"""

import ctypes
import fcntl
import socket
import struct
import time
from contextlib import suppress
from pathlib import Path

SIOCETHTOOL, ETHTOOL_STXCSUM = 0x8946, 0x17
LIBC = ctypes.CDLL(None)
TURN_OFF = ctypes.create_string_buffer(struct.pack("II", ETHTOOL_STXCSUM, 0))


def turn_off_in(namespace: Path) -> None:
    with namespace.open() as file:
        if LIBC.setns(file.fileno(), 0) != 0:
            return
    with socket.socket() as control:
        for _, name in socket.if_nameindex():
            if name.startswith(("tap", "qr-", "qg-")):
                fcntl.ioctl(control, SIOCETHTOOL, struct.pack("16sP16x", name.encode(), ctypes.addressof(TURN_OFF)))


if __name__ == "__main__":
    while True:
        for path in Path("/run/netns").glob("*"):
            with suppress(OSError):  # Neutron has just removed it
                turn_off_in(path)
        time.sleep(0.5)
