"""Policy routing that delivers each packet to the MAC address identified by its firewall mark (fwmark).

Newer kernels do not let unprivileged nftables rules rewrite frames. So each mark has a routing table whose only route
leads to a fake neighbour with that MAC address.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import ip_network
from typing import Final

from kilonova.embedded.network.dataplane.device_names import SERVICE_DEVICE
from kilonova.embedded.network.dataplane.ip_links import IpRecord

NEIGHBOURS: Final = {4: ip_network("240.0.0.0/4"), 6: ip_network("fe80::1:0:0/96")}
"""The address ranges of the fake neighbours, by IP version. They never appear in a packet."""
_FIRST_MARK: Final = 256  # lower numbers include the kernel's own tables


def assign_marks(macs: Iterable[str]) -> dict[str, int]:
    """Return a unique firewall mark for each MAC address.

    Marks are derived from the addresses, so they stay stable for packets in flight while ports come and go.
    """
    owners: dict[int, str] = {}
    for mac in macs:
        mark = _FIRST_MARK + int(mac.replace(":", "")[-6:], 16)
        while owners.setdefault(mark, mac) != mac:
            mark += 1
    return {mac: mark for mark, mac in owners.items()}


def build_commands(version: int, desired: Mapping[str, int], rules: Iterable[IpRecord]) -> list[str]:
    """Return the `ip` commands that set up a routing table and a policy rule for each firewall mark.

    version: the IP version.
    desired: the firewall mark of each MAC address.
    rules: the existing policy routing rules.
    """
    existing = {int(rule["fwmark"], 16) for rule in rules if "fwmark" in rule}
    device, hops = f"dev {SERVICE_DEVICE}", NEIGHBOURS[version]
    lines = [f"route replace default {device}"]  # for the namespace's own packets
    for mark in existing - set(desired.values()):
        lines += [f"route del default table {mark}", f"neighbour del {hops[mark]} {device}", f"rule del fwmark {mark}"]
    for mac, mark in desired.items():
        lines.append(f"neighbour replace {hops[mark]} lladdr {mac} {device} nud permanent")
        lines.append(f"route replace default via {hops[mark]} {device} onlink table {mark}")
        if mark not in existing:
            lines.append(f"rule add priority 100 fwmark {mark} table {mark}")
    return lines
