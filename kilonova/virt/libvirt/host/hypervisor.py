"""The Hypervisor class: one host of the libvirt driver, and the first argument of every driver function."""

from __future__ import annotations

import logging
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from kilonova.bus.consoles import ConsoleKind
from kilonova.core.data_classes import dataclass
from kilonova.disk_images import direct_io
from kilonova.virt.driver import Sources
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.network.settings import OsVifSettings
from kilonova.virt.libvirt.privileged.operations import SAVE_PATH
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory

if TYPE_CHECKING:
    from kilonova.clients.keys import KeyManager
    from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
    from kilonova.virt.libvirt.host.set_aside import SetAsideGuest
    from kilonova.virt.libvirt.settings import LibvirtSettings

LOG = logging.getLogger(__name__)

_COMMAND_SECONDS: Final = 120


def run_locally(argv: Sequence[str]) -> str:
    """Run a program in the agent's own namespaces and return its output. Raises OSError and SubprocessError."""
    return subprocess.run(argv, capture_output=True, errors="replace", check=True, timeout=_COMMAND_SECONDS).stdout


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Hypervisor:
    """A host of the libvirt driver: its libvirt connection, settings and file locations."""

    name: str
    connection: Connection
    settings: LibvirtSettings
    sources: Sources
    instances_path: Path
    node_uuid: str | None = None
    """The UUID of the host's compute node. None: derived from `name`."""
    adopted: AdoptedHost | None = None
    """None unless the host was adopted from Nova."""
    keys: KeyManager | None = None
    """None without the extra `keys`."""
    socket_dir: Path | None = None
    """A short private path for the unix sockets of consoles. None: consoles listen on TCP ports."""
    log_path: Path | None = None
    """Where libvirt keeps the logs of domains, if they are to be deleted with their guests. None: logrotate does it."""
    tpm_path: Path = Path("/var/lib/libvirt/swtpm")
    """Where this libvirt keeps the state of emulated TPMs."""
    save_path: Path = SAVE_PATH
    """Where this libvirt keeps the memory of suspended guests."""
    peer_uri: str = ""
    """The URI by which the libvirt of another host reaches this one."""
    address: str = "127.0.0.1"
    """The address to which other hosts send a guest's memory and disks."""
    run: Callable[[Sequence[str]], str] = run_locally
    """Runs `ip` or `ovs-vsctl` in the network namespace of libvirt."""
    os_vif: OsVifSettings | None = None
    """None: the host plugs ports without os-vif."""
    tap_prefix: str = "tap"
    tap_owner: int | None = None
    """The user who may open the taps, for a libvirt without privileges."""
    memory_mb: int | None = None
    """With disk_gb, this host's share of a machine that runs several hosts. None: the whole machine."""
    disk_gb: int | None = None

    @property
    def set_aside(self) -> Mapping[str, SetAsideGuest]:
        """The guests of Nova that the agent could not adopt, by UUID. Nothing that they have may be changed."""
        return self.adopted.set_aside if self.adopted else {}

    def is_path_set_aside(self, path: str | Path) -> bool:
        """Return whether a guest that is set aside has this file or device, or anything in this directory."""
        return any(Path(used).is_relative_to(path) for guest in self.set_aside.values() for used in guest.paths)

    def may_clean(self, leftover: str) -> bool:
        """Return whether an orphaned resource (`leftover`) may be deleted. In report-only mode, only log it."""
        if self.settings.report_only:
            LOG.warning("%s on %s would be deleted without [reconcilers] report_only", leftover, self.name)
        return not self.settings.report_only

    def lacks_direct_io(self, path: Path) -> bool:
        """Return whether a disk file or a guest's directory is known to be on a file system without O_DIRECT."""
        is_local = path.is_relative_to(self.instances_path)  # it may not exist yet, or belong to QEMU's user
        for probed in (path, self.instances_path) if is_local else (path,):
            with suppress(OSError):
                return not direct_io.is_supported(probed)
        return False

    def get_tap_name(self, port: str) -> str:
        """Return the name of a port's tap device. The network service matches it by the prefix of the port id."""
        return self.tap_prefix + port[:11]

    def get_directory(self, server: str) -> GuestDirectory:
        """Return the guest's directory under `instances_path`.

        If a resize has left both the original and the resized copy on this host, it is the directory of the active one.
        """
        return GuestDirectory(self.instances_path / server)

    def list_inactive_versions(self, server: str = "*") -> list[GuestDirectory]:
        """List the directories of inactive guests (originals or copies) of resizes, for one server or for all."""
        directories = (
            GuestDirectory(path) for path in sorted(self.instances_path.glob(f"{server}.*")) if path.is_dir()
        )
        return [directory for directory in directories if directory.owner == self.name]

    def get_console_socket(self, server: str, kind: ConsoleKind) -> Path:
        """Return the path of a console's unix socket. The host must have a `socket_dir`."""
        assert self.socket_dir is not None
        return self.socket_dir / f"{server}.{kind}"
