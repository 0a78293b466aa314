"""The console log of a guest, and the addresses of its serial, VNC and SPICE consoles."""

from __future__ import annotations

import itertools
import os
import re
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.bus.consoles import ConsoleAddress, ConsoleKind
from kilonova.virt.driver import ConsoleUnavailable, GuestFailed, GuestOff
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import guest_list
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.privileged import as_root

MAX_OUTPUT_BYTES: Final = 100 * 1024
MAX_LOG_BYTES: Final = 4 * 1024 * 1024
"""Bytes. Where virtlogd writes the log, it rotates it at half of this."""

_TERMINAL_CONTROL: Final = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]|\x1b[ -/]*[0-~]|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_port_counter = itertools.count()


def console_output(host: Hypervisor, server: str) -> str:
    """Return the end of the guest's console log, with terminal control sequences removed."""
    domains.get(host, server)
    log = host.get_directory(server).console_log
    as_root.grant_access(log, _get_rotated_path(log))  # virtlogd creates a new file at each rotation
    newest = _read_tail(log, MAX_OUTPUT_BYTES)
    text = (_read_tail(_get_rotated_path(log), MAX_OUTPUT_BYTES - len(newest)) + newest).decode(errors="replace")
    return _TERMINAL_CONTROL.sub("", text)


def rotate_log(host: Hypervisor, server: str) -> None:
    """Rotate the guest's console log if it exceeds the size limit.

    QEMU opens it in append mode, so it continues at the new end of the file.
    """
    log = host.get_directory(server).console_log
    with suppress(OSError):  # the guest is gone, or the disk is full
        if log.stat().st_size > MAX_LOG_BYTES:
            end = _read_tail(log, MAX_OUTPUT_BYTES)
            os.truncate(log, 0)
            _get_rotated_path(log).write_bytes(end)


def truncate_qemu_logs(host: Hypervisor) -> None:
    """Truncate QEMU's logs that exceed the size limit. A guest that misuses its devices can flood its log."""
    for log in host.log_path.glob("*.log") if host.log_path else ():
        with suppress(OSError):
            if log.stat().st_size > MAX_LOG_BYTES:
                os.truncate(log, 0)


def create_log(host: Hypervisor, server: str) -> None:
    """Create the console log before the guest starts. If libvirt created it, only root could read it."""
    if not (log := host.get_directory(server).console_log).exists():
        log.touch(0o600)


def delete_sockets(host: Hypervisor, server: str) -> None:
    """Delete the sockets that QEMU has left behind."""
    for path in list(host.socket_dir.glob(f"{server}.*")) if host.socket_dir else ():
        path.unlink(missing_ok=True)


def console_address(host: Hypervisor, server: str, kind: ConsoleKind) -> ConsoleAddress:
    """Return the address on which the guest's serial, VNC or SPICE console listens.

    Raises ConsoleUnavailable, GuestOff or GuestNotFound.
    """
    domain, settings = domains.get(host, server), host.settings
    path = "devices/serial/source[@mode='bind']" if kind == "serial" else f"devices/graphics[@type='{kind}']"
    console = domains.read_xml(domain).find(path)
    if console is None:
        raise ConsoleUnavailable(type=kind)
    if not domain.isActive():
        raise GuestOff(server=server)
    if host.socket_dir is not None:
        return ConsoleAddress(str(host.get_console_socket(server, kind)))
    if kind == "serial":
        return ConsoleAddress(settings.serial_address, _get_port(console, "service"))
    address = settings.vnc_address if kind == "vnc" else settings.spice_address
    return ConsoleAddress(address, _get_port(console, "port"), _get_port(console, "tlsPort") or None)


def find_free_serial_port(host: Hypervisor) -> int | None:
    """Return a free TCP port for a serial console, or None if the host's consoles need none.

    Ports are tried round-robin, so guests that are defined concurrently get different ports. Raises GuestFailed if none
    is free.
    """
    if host.socket_dir is not None or not host.settings.serial_enabled:
        return None
    first, last = map(int, host.settings.serial_port_range.split(":"))
    serials = (guest.serial for guest in guest_list.get(host).read().values())
    ports, taken = range(first, last + 1), {_get_port(serial, "service") for serial in serials if serial is not None}
    for _ in ports:
        if (port := ports[next(_port_counter) % len(ports)]) not in taken and _can_listen(
            host.settings.serial_address, port
        ):
            return port
    raise GuestFailed(reason="no port of [serial_console] port_range is free")


def _can_listen(address: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.create_server((address, port), family=family):
        return True
    return False


def _get_port(element: ET.Element, attribute: str) -> int:
    return max(0, int(element.get(attribute, 0)))


def _get_rotated_path(log: Path) -> Path:
    return log.with_name(f"{log.name}.0")


def _read_tail(path: Path, size: int) -> bytes:
    with suppress(FileNotFoundError), path.open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - size))
        return file.read(size)
    return b""
