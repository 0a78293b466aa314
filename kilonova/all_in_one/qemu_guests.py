"""The hypervisors of `kilonova up --guests qemu`: the libvirt driver, with one libvirtd per host.

The daemons and guests run in the rootless namespace (`kilonova.rootless`). Only clouds with QEMU guests import this
module.
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from kilonova.conf.all_in_one import HOSTS_DIR, MAX_QEMU_HOSTS, NAMESPACE_DIR, AllInOneSettings
from kilonova.conf.load import ConfigError
from kilonova.embedded.network.dataplane.metadata_proxy import MetadataProxy
from kilonova.embedded.network.dataplane.service import DataPlane
from kilonova.metadata.lookup import sign
from kilonova.rootless import libvirtd, machine_probe
from kilonova.rootless.client import RootlessNamespace, SupervisorUnreachable
from kilonova.virt.driver import HypervisorUnreachable, Sources
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.host import offline_guest_control
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.wiring.embedded import EmbeddedServices
from kilonova.wiring.process_components import Part, WsgiApp


class QemuHosts:
    """The QEMU hosts of an all-in-one cloud, with their libvirt driver.

    Construction starts the rootless namespace and the libvirt daemons, or adopts running ones. It raises an OSError if
    the namespace cannot be set up.
    """

    def __init__(self, settings: AllInOneSettings, conf: Any, sources: Sources) -> None:
        self.rootless = RootlessNamespace(settings.state_dir / NAMESPACE_DIR).open()
        options = LibvirtSettings.from_conf(conf)
        kvm = options.virt_type == "kvm" and machine_probe.has_kvm(self.rootless) and machine_probe.is_kvm_usable()
        options = replace(options, virt_type="kvm" if kvm else "qemu")
        self._hosts = [
            self._create_host(number + 1, settings.hosts, options, sources) for number in range(settings.hosts)
        ]
        self.start_daemons()
        self.driver = LibvirtDriver(self._hosts)

    def start_daemons(self) -> None:
        """Start one libvirt daemon for each host, and stop the daemons of other hosts."""
        libvirtd.stop_others(self.rootless, [host.name for host in self._hosts])
        for number, host in enumerate(self._hosts, 1):
            home = host.instances_path.parent
            libvirtd.start(self.rootless, host.name, number, home, kvm=host.settings.virt_type == "kvm")

    def create_parts(self, embedded: EmbeddedServices, metadata: WsgiApp, secret: str) -> list[Any]:
        """Return the components that set up the guests' networking and resume saved guests.

        They must start after the embedded services and before the agent. secret: the key that signs metadata requests.
        """
        proxy = MetadataProxy(self.rootless, metadata, partial(sign, secret))
        data_plane = DataPlane(
            self.rootless, embedded.network, proxy, {host.name: host.tap_prefix for host in self._hosts}
        )
        return [data_plane, Part(self.resume_guests, lambda: None)]

    def is_migrating(self) -> bool:
        """Return whether a live migration is in progress."""
        return any(map(offline_guest_control.is_migrating, self._hosts))

    def get_memory_in_use(self) -> int:
        """Return the guests' memory use in bytes, which is the most that `save_guests` writes."""
        return sum(map(offline_guest_control.get_used_memory, self._hosts))

    def save_guests(self) -> None:
        """Save the full state of all guests to files. Call it after the agent has stopped."""
        for host in self._hosts:
            offline_guest_control.save(host, _get_resume_path(host))

    def resume_guests(self) -> None:
        """Resume the guests that `save_guests` saved, even if an earlier process or a cloud snapshot saved them.

        Call it before the agent starts.
        """
        for host in self._hosts:
            offline_guest_control.resume(host, _get_resume_path(host))

    def _create_host(self, number: int, count: int, options: LibvirtSettings, sources: Sources) -> Hypervisor:
        home = _get_host_dir(self.rootless.directory.parent, number)
        daemon = libvirtd.get_daemon(self.rootless, number)
        (home / "instances").mkdir(parents=True, exist_ok=True)
        return Hypervisor(
            name=home.name,
            connection=Connection(daemon.uri),
            settings=options,
            sources=sources,
            instances_path=home / "instances",
            socket_dir=daemon.socket_dir,
            log_path=home / "cache/libvirt/qemu/log",
            tpm_path=home / "libvirt/qemu/swtpm",
            save_path=home / "libvirt/qemu/save",
            peer_uri=daemon.uri,
            address=libvirtd.MIGRATION_ADDRESS,
            run=self._run,
            tap_prefix=f"t{number:03}",
            tap_owner=0,
            memory_mb=machine_probe.get_guest_memory_mb() // count,
            disk_gb=max(1, (shutil.disk_usage(home).total >> 30) // count),
        )

    def _run(self, argv: Sequence[str]) -> str:
        try:
            return self.rootless.run(argv)
        except SupervisorUnreachable as error:
            raise HypervisorUnreachable from error


def check_config(settings: AllInOneSettings, conf: Any) -> None:
    """Raise ConfigError if the driver does not suit QEMU guests, or --hosts would drop a host with servers."""
    if conf.compute_driver not in (None, "", "simulated", "libvirt.LibvirtDriver"):
        raise ConfigError(f"[DEFAULT] compute_driver = {conf.compute_driver} cannot be used with --guests qemu.")
    for number in range(MAX_QEMU_HOSTS, settings.hosts, -1):
        home = _get_host_dir(settings.state_dir, number)
        if any(home.glob("libvirt/qemu/*.xml")):
            raise ConfigError(
                f"The host {home.name} has servers: start with --hosts {number}, and move or delete them."
            )


def destroy_guests(state_dir: Path) -> None:
    """Destroy all guests immediately, because their files are about to be replaced.

    Programs started by `kilonova inside` keep running.
    """
    libvirtd.stop_all(RootlessNamespace(state_dir / NAMESPACE_DIR).open())


def shut_down(namespace: RootlessNamespace, hosts: int, timeout: float) -> None:
    """Ask the guests of a stopped cloud to shut down, and wait for them."""
    with suppress(OSError):  # the caller powers off the remaining guests
        namespace.repair()
    offline_guest_control.shut_down(
        [Connection(libvirtd.get_daemon(namespace, number + 1).uri) for number in range(hosts)], timeout
    )


def _get_host_dir(state_dir: Path, number: int) -> Path:
    return state_dir / HOSTS_DIR / f"qemu-{number}"


def _get_resume_path(host: Hypervisor) -> Path:
    return host.instances_path.with_name("to-resume")
