"""`python -m tests.guests.system.block_volumes DEVICE WORDS…`: `kilonova WORDS…`, with DEVICE behind every volume.

It stands for a Cinder whose volumes hosts connect through os-brick. The connector LOCAL needs no kernel module.
Ports are bound to the hosts' userspace datapath, as Neutron would bind them, because os-vif applies that to the bridge.
"""

from __future__ import annotations

import sys

from kilonova.cmd.main import main
from kilonova.embedded.network import ports
from kilonova.embedded.volumes.backend import SimulatedBackend

if __name__ == "__main__":
    connection = {"driver_volume_type": "LOCAL", "data": {"device_path": sys.argv.pop(1)}}
    SimulatedBackend.connection = lambda self, volume: connection  # for this process
    ports._VIF_DETAILS["datapath_type"] = "netdev"
    sys.exit(main())
