"""Outbound connectivity for the rootless namespace, through the user-mode network stack slirp4netns.

slirp4netns needs no address or route from the machine and keeps rereading /etc/resolv.conf. So it can start offline,
and keeps working when a laptop changes networks. The tap device belongs to the namespace and keeps its routes if
slirp4netns dies.
"""

from __future__ import annotations

import os
import select

from kilonova.rootless import processes
from kilonova.rootless.paths import Layout, get_search_path

DEVICE = "uplink0"
NETWORK = "198.19.255.0/24"
"""From the range for benchmarks (RFC 2544), which neither tenants nor the Internet use."""
GATEWAY, NAME_SERVER, ADDRESS = "198.19.255.2", "198.19.255.3", "198.19.255.100"

# slirp4netns would connect to these for a guest: the machine's loopback, and the metadata service of its own cloud.
_BLOCKED_NETWORKS = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16")
IP_COMMANDS = f"""\
tuntap add {DEVICE} mode tap
address add {ADDRESS}/24 dev {DEVICE}
link set {DEVICE} up
route add default via {GATEWAY}
""" + "".join(f"route add unreachable {network} metric 9999\n" for network in _BLOCKED_NETWORKS)

_START_TIMEOUT = 30  # seconds


def start(layout: Layout, supervisor_pid: int) -> bool:
    """Start slirp4netns for the namespace of the supervisor. Return False if it fails; its log has the reason."""
    # Its sandbox shows only /etc and /run, and some containers forbid it.
    sees_resolver = os.path.realpath("/etc/resolv.conf").startswith(("/etc/", "/run/"))
    return (sees_resolver and _start(layout, supervisor_pid, "--enable-sandbox")) or _start(layout, supervisor_pid)


def _start(layout: Layout, supervisor_pid: int, *options: str) -> bool:
    reading, writing = os.pipe()
    argv = ["slirp4netns", f"--cidr={NETWORK}", "--disable-host-loopback", "--enable-seccomp", *options]
    argv += [f"--ready-fd={writing}", str(supervisor_pid), DEVICE]
    with open(reading, "rb", buffering=0) as ready:
        with open(writing, "wb"):
            processes.start(
                argv,
                layout.get_record_path("uplink"),
                layout.get_log_path("uplink"),
                {"PATH": get_search_path()},
                [writing],
            )
        poll = select.poll()
        poll.register(ready, select.POLLIN)
        if poll.poll(_START_TIMEOUT * 1000) and ready.read(1):
            return True
    processes.terminate([processes.find_running(layout.get_record_path("uplink"))])
    return False
