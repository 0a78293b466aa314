"""An IPMI BMC for a test host: `bmc.py PORT PASSWORD OFF_FILE COMMAND...`, run by Debian's Python, which has pyghmi.

The host is off while OFF_FILE exists. COMMAND switches it off.
"""

import subprocess
import sys
from pathlib import Path

from pyghmi.ipmi.bmc import Bmc

PORT, PASSWORD, OFF_FILE, *COMMAND = sys.argv[1:]


class HostBmc(Bmc):
    def get_power_state(self):
        return "off" if Path(OFF_FILE).exists() else "on"

    def power_off(self):
        subprocess.run(COMMAND, check=True)
        Path(OFF_FILE).touch()


HostBmc({"admin": PASSWORD}, port=int(PORT), address="::ffff:127.0.0.1").listen()
