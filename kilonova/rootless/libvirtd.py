"""Runs a libvirt session daemon per host in the rootless namespace, on Unix sockets that no guest can reach."""

from __future__ import annotations

import json
import os
import shutil
import socket
import uuid
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from kilonova.rootless import processes, uplink
from kilonova.rootless.client import RootlessNamespace
from kilonova.rootless.paths import PRIVATE, get_search_path

EMULATOR: Final = "qemu-system-x86_64"
MIGRATION_ADDRESS: Final = "127.0.0.1"
"""Where QEMU processes reach each other: the loopback of the outer namespace."""

_FIRST_PORT, _PORTS_PER_HOST = 61000, 64  # for migrations; above the ports that Linux gives to clients
_DRIVER_FOLDERS: Final = ("/usr/lib/x86_64-linux-gnu", "/usr/lib64", "/usr/lib", "/usr/local/lib", "/usr/local/lib64")
_START_TIMEOUT: Final = 60  # seconds

# As root, libvirtd would act as the system's daemon. In a second user namespace it is user 1, whom every system
# knows, and neither it nor QEMU has any right over the rootless namespace's networks.
AS_USER: Final = ("unshare", "--user", "--map-user=1", "--map-group=1")

_MIGRATION_FIREWALL: Final = f"""
table inet yard
flush table inet yard
table inet yard {{
  chain input {{
    type filter hook input priority -10
    iifname != "lo" tcp dport {_FIRST_PORT}-65535 drop
  }}
}}
"""
_HIDE: Final = 'umask 777; touch "$0"; for f; do [ "$f" -ef "$0" ] || mount -n --bind "$0" "$f"; done'

# If libvirtd dies while it launches QEMU, the domain's status file has no pid, and the next libvirtd keeps that domain
# locked for ever. libvirt also never deletes the directories of a domain without a status file, as after a reboot.
_CLEAN_UP_AND_START: Final = """
run=$XDG_RUNTIME_DIR/libvirt/qemu/run state=$XDG_CONFIG_HOME/libvirt/qemu
for status in "$run"/*.xml; do
  if grep -qs "^<domstatus .* pid='0'" "$status"; then rm -f "$status"; fi
done
for folder in "$state"/lib/domain-* "$state"/channel/target/domain-*; do
  grep -qsF "/${folder##*/}'" "$run"/*.xml || rm -rf "$folder"
done
exec libvirtd
"""


@dataclass(frozen=True, slots=True)
class Libvirtd:
    """The socket paths of one host's libvirt daemon."""

    socket: Path
    socket_dir: Path
    """A private directory with a short path for the sockets of the host's guests."""

    @property
    def uri(self) -> str:
        """The daemon's URI, for outside clients and for other daemons in a peer-to-peer migration."""
        return f"qemu+unix:///session?socket={self.socket}"

    def is_listening(self) -> bool:
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(str(self.socket)) == 0


def start(namespace: RootlessNamespace, name: str, number: int, home: Path, *, kvm: bool = False) -> Libvirtd:
    """Start a compute host's libvirt daemon in the rootless namespace if needed, and wait for its socket.

    name, number: the host's name and its index, counted from 1.
    home: the directory for the subdirectories `libvirt` (definitions and saved states of guests) and `cache` (QEMU's
        logs).
    """
    config, runtime, sockets = _get_folders(namespace, number)
    for folder in (home / "libvirt", runtime, sockets):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    _link(config, home.resolve())  # libvirt puts sockets below its configuration too
    _configure(home / "libvirt", name, number)
    _share_capabilities(home / "cache/libvirt/qemu/cache/capabilities", kvm)
    namespace.run(["sh", "-ec", _HIDE, str(PRIVATE / "hidden"), *_list_files_to_hide(kvm)])
    namespace.run(["nft", "-f", "-"], input=_MIGRATION_FIREWALL)
    folders = {
        "HOME": config,
        "XDG_CONFIG_HOME": config,
        "XDG_CACHE_HOME": config / "cache",
        "XDG_RUNTIME_DIR": runtime,
        **_restrict_drivers(namespace.runtime_dir / "drivers"),
    }
    argv = [*AS_USER, "sh", "-c", _CLEAN_UP_AND_START]
    namespace.ensure_daemon(f"libvirtd-{name}", argv, env={key: str(path) for key, path in folders.items()})
    daemon = get_daemon(namespace, number)
    if not processes.wait_until(daemon.is_listening, _START_TIMEOUT):
        raise namespace.build_start_error(f"libvirtd-{name}")
    return daemon


def get_daemon(namespace: RootlessNamespace, number: int) -> Libvirtd:
    """Return the socket paths of a host's libvirt daemon, whether or not it is running."""
    _, runtime, sockets = _get_folders(namespace, number)
    return Libvirtd(runtime / "libvirt/libvirt-sock", sockets)


def stop_others(namespace: RootlessNamespace, names: Collection[str]) -> None:
    """Stop the libvirt daemons of all hosts that are not in `names`."""
    for daemon in namespace.list_daemons():
        if daemon.startswith("libvirtd-") and daemon.removeprefix("libvirtd-") not in names:
            namespace.stop_daemon(daemon)


def stop_all(namespace: RootlessNamespace) -> None:
    """Stop all libvirt daemons and their guests, and remove the guests' taps and sockets."""
    stop_others(namespace, ())
    own, started = namespace.run(["readlink", "/proc/self/ns/user"]).strip(), []
    for member in namespace.layout.list_members():
        with suppress(OSError):  # it has just ended
            if os.readlink(f"/proc/{member.pid}/ns/user") != own:
                started.append(member)
    processes.terminate(started)
    taps = {link.get("ifname") for link in json.loads(namespace.run(["ip", "-json", "link", "show", "type", "tun"]))}
    namespace.run(["ip", "-batch", "-"], input="".join(f"link delete {tap}\n" for tap in taps - {None, uplink.DEVICE}))
    for folder in namespace.runtime_dir.glob("[rs][0-9]*"):
        shutil.rmtree(folder)


def count_guests(namespace: RootlessNamespace) -> int:
    """Count the running and paused guests in the rootless namespace, without the supervisor or libvirt."""
    uuids = set()
    for member in namespace.layout.list_members():
        with suppress(OSError, ValueError):
            argv = Path(f"/proc/{member.pid}/cmdline").read_bytes().split(b"\0")
            uuids.add(argv[argv.index(b"-uuid") + 1])  # a guest that migrates has two processes
    return len(uuids)


def _get_folders(namespace: RootlessNamespace, number: int) -> list[Path]:
    """Return the short directory paths for a host's configuration, runtime state and guest sockets."""
    return [namespace.runtime_dir / f"{kind}{number}" for kind in "crs"]


def _configure(folder: Path, name: str, number: int) -> None:
    first_port = _FIRST_PORT + (number - 1) * _PORTS_PER_HOST
    files = {
        "libvirtd.conf": [
            f'host_uuid = "{uuid.uuid5(uuid.NAMESPACE_DNS, name)}"',  # libvirt migrates only between different ones
            "keepalive_interval = -1",  # a control plane that was stopped for a while keeps its connection
            'log_outputs = "3:stderr"',
        ],
        "qemu.conf": [
            'stdio_handler = "file"',  # guests would not survive the death of virtlogd
            'security_driver = "none"',
            "max_core = 0",
            f"migration_port_min = {first_port}",
            f"migration_port_max = {first_port + _PORTS_PER_HOST - 1}",
        ],
    }
    for file, lines in files.items():
        path, text = folder / file, "\n".join(lines) + "\n"
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


def _restrict_drivers(folder: Path) -> dict[str, Path]:
    """Return the environment that stops libvirtd from loading its device, network and container drivers."""
    installed = [
        directory for prefix in _DRIVER_FOLDERS if (directory := Path(prefix, "libvirt/connection-driver")).is_dir()
    ]
    if len({directory.resolve() for directory in installed}) != 1:  # which of them is ours?
        return {}
    folder.mkdir(exist_ok=True)
    for file in (f"libvirt_driver_{name}.so" for name in ("qemu", "secret", "storage")):
        _link(folder / file, installed[0] / file)
    return {"LIBVIRT_DRIVER_DIR": folder}


def _list_files_to_hide(kvm: bool) -> list[str]:
    """List the unused emulators to hide from libvirt, plus /dev/kvm if `kvm` is false.

    libvirt takes seconds to probe each emulator. If /dev/kvm opens but does not work, libvirt even repeats the probe at
    every use.
    """
    emulators = {
        file.resolve() for folder in get_search_path().split(":") for file in Path(folder).glob("qemu-system-*")
    }
    others = [str(file) for file in emulators if file.is_file() and not file.name.startswith(EMULATOR)]
    return others + (["/dev/kvm"] if not kvm and os.path.exists("/dev/kvm") else [])


def _share_capabilities(cache: Path, kvm: bool) -> None:
    """Share libvirt's QEMU capability cache among all hosts and clouds of this user.

    libvirt detects when the cache is stale.
    """
    with suppress(OSError, RuntimeError):  # without a home to write to, each host probes for itself
        caches = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute()
        shared = caches / "kilonova" / ("capabilities-kvm" if kvm else "capabilities-qemu")
        for folder in (shared, cache.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        _link(cache, shared)


def _link(link: Path, target: Path) -> None:
    if not link.is_symlink() or link.readlink() != target:
        link.unlink(missing_ok=True)
        link.symlink_to(target)
