"""Tracks the Ceph clients of a guest's QEMU, and puts them on the blocklist when another host takes the disks.

Other programs watch the disks too, such as a backup or rbd-mirror. They are told from QEMU by their IP addresses, and
are blocklisted only if they hold a lock, or if QEMU's addresses are unknown.
"""

from __future__ import annotations

import logging
import re
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from kilonova.virt.libvirt.host.python_binding import rbd
from kilonova.virt.libvirt.storage.ceph import guest_object
from kilonova.virt.libvirt.storage.ceph.cluster import CephFailed, Pool

LOG = logging.getLogger(__name__)

_EXPIRY_S: Final = 5 * 365 * 86400.0  # with Ceph's default of an hour, a host that returns later could write
_ADDRESS: Final = re.compile(r"(?:v[12]:|any:)?\[?(.+?)\]?:\d+/\d+")


class _Clients(msgspec.Struct, frozen=True, tag="clients"):
    """The addresses of QEMU's connections to Ceph, which forgets a client 30 seconds after it was cut off.

    host, ips: the host that has recorded them, and the IP addresses from which its QEMU connects, if they are known.
    """

    addresses: frozenset[str] = frozenset()
    host: str | None = None
    ips: frozenset[str] = frozenset()


class _Blocked(msgspec.Struct, frozen=True, tag="blocked"):
    """The guest's entries on the blocklist, by the host that owned the disks when they were added."""

    by_host: dict[str, frozenset[str]] = {}


def record(pool: Pool, server: str, *, running: bool) -> None:
    """Record the clients of this host that have a guest's disks open. running: QEMU is among their watchers."""
    watchers, name = _list_watchers(pool, pool.list_disks(server)), pool.host.name
    own, earlier = frozenset(filter(_is_local, watchers)), guest_object.read(pool, server, _Clients)
    if running and not own:  # Ceph sees another address, as with NAT
        guest_object.write(pool, server, _Clients(watchers))
    else:
        known = earlier.ips if earlier is not None and earlier.host == name else frozenset()
        guest_object.write(pool, server, _Clients(own, name, known | frozenset(map(_get_ip, own))))


def expect_other_hosts(pool: Pool, server: str) -> None:
    """Count each watcher as QEMU until the next `record`, because the guest is migrating."""
    guest_object.write(pool, server, _Clients((guest_object.read(pool, server, _Clients) or _Clients()).addresses))


def fence(pool: Pool, server: str, disks: list[str], owner: str | None) -> None:
    """Blocklist the clients of the host that has owned a guest's disks, and break all locks."""
    recorded, locks = guest_object.read(pool, server, _Clients) or _Clients(), []
    for name in disks:
        with suppress(rbd.ImageNotFound), pool.open_image(name) as image:
            locks += [(name, *locker) for locker in (image.list_lockers() or {}).get("lockers", ())]
    watchers = _list_watchers(pool, disks)
    if recorded.ips and recorded.host == owner:
        watchers = frozenset(address for address in watchers if _get_ip(address) in recorded.ips)
    if addresses := recorded.addresses | watchers | {address for *_, address in locks}:
        if owner is not None:
            blocked = _read_blocked(pool, server)
            guest_object.write(pool, server, _Blocked(blocked | {owner: addresses.union(blocked.get(owner, ()))}))
        for address in sorted(addresses):
            pool.run("osd blocklist", blocklistop="add", addr=address, expire=_EXPIRY_S)
        LOG.info("The previous clients of the disks of guest %s are blocklisted: %s", server, " ".join(addresses))
        pool.client.wait_for_latest_osdmap()
        guest_object.write(pool, server, _Clients())
    for name, client, cookie, _ in locks:
        with suppress(rbd.ImageNotFound), pool.open_image(name, write=True) as image:
            image.break_lock(client, cookie)


def lift(pool: Pool, server: str) -> None:
    """Remove this host's clients of a guest from the blocklist. Its QEMU must have ended. Only logs a refusal."""
    blocked, name = _read_blocked(pool, server), pool.host.name
    if own := frozenset(filter(_is_local, blocked.get(name, ()))):
        try:
            for address in sorted(own):
                pool.run("osd blocklist", blocklistop="rm", addr=address)
        except CephFailed:
            LOG.warning("These clients have ended; remove them with `ceph osd blocklist rm`: %s", " ".join(own))
        else:
            guest_object.write(pool, server, _Blocked(blocked | {name: blocked[name] - own}))


def _read_blocked(pool: Pool, server: str) -> dict[str, frozenset[str]]:
    return (guest_object.read(pool, server, _Blocked) or _Blocked()).by_host


def _list_watchers(pool: Pool, disks: Iterable[str]) -> frozenset[str]:
    addresses: set[str] = set()
    for name in disks:
        with suppress(rbd.ImageNotFound), pool.open_image(name) as image:
            addresses.update(watcher["addr"] for watcher in image.watchers_list())
    return frozenset(addresses)


def _get_ip(address: str) -> str:
    return match[1] if (match := _ADDRESS.fullmatch(address)) else address


def _is_local(address: str) -> bool:
    """Return whether a client is on this host: the kernel would reach its IP address from that same address."""
    ip = _get_ip(address)
    with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((ip, 9))  # which sends nothing
        return bool(probe.getsockname()[0] == ip)
    return False
