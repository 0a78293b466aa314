"""Assembly of the libvirt host that an agent serves, and its adoption from Nova and return to it."""

from __future__ import annotations

import fcntl
import logging
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from kilonova.agent.persistent_state import AgentState
from kilonova.bus.adoption import AdoptHost, adopt_host
from kilonova.bus.interface import Bus, NoConsumer
from kilonova.conf.load import ConfigError
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.errors import Conflict, KilonovaError
from kilonova.sql.transient_errors import log_failure
from kilonova.virt.driver import HypervisorUnreachable, Sources
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.host import compute_id, python_binding
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import bandwidth
from kilonova.virt.libvirt.network.settings import load_os_vif_settings
from kilonova.virt.libvirt.nova import adoption
from kilonova.virt.libvirt.nova import release as nova_release
from kilonova.virt.libvirt.nova.inspection import HostObstacle
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.wiring.broker import open_bus
from kilonova.wiring.key_manager import open_key_manager
from kilonova.wiring.process_components import Part

LOG = logging.getLogger(__name__)

_STATE_FILE: Final = "agent.db"
_OWN_BROKER: Final = "the virtual host of transport_url, which must be Kilonova's and not Nova's"
_POLL_SECONDS: Final = 10.0


class AgentRunning(Conflict):
    code, message = "agent_running", "An agent runs with the state_path {path}. Stop it first."


def create_host(conf: Any, directory: Path, sources: Any = None) -> Hypervisor:
    """Return this host as the configuration describes it, without connecting to libvirt. Raises ConfigError.

    sources: the agent's `Sources`; None for a command that creates no disk.
    """
    settings = LibvirtSettings.from_conf(conf)
    uri = settings.connection_uri or "qemu:///system"
    address = settings.live_migration_inbound_addr or settings.my_ip or conf.host
    return Hypervisor(
        name=conf.host,
        connection=Connection(uri),
        settings=settings,
        sources=sources,
        keys=open_key_manager(conf) if sources else None,
        instances_path=Path(settings.instances_path),
        node_uuid=compute_id.find(directory, conf.config_file or ()),
        adopted=AdoptedHost.find(directory),
        peer_uri=settings.get_peer_uri(address),
        address=address,
        run=as_root.run,
        os_vif=load_os_vif_settings(conf),
    )


def connect(conf: Any, directory: Path, sources: Any = None) -> Hypervisor:
    """Return the result of `create_host`, connected to the system libvirtd. Changes nothing. Raises ConfigError."""
    if (reason := python_binding.get_import_error()) is not None:
        raise ConfigError(reason)
    host = create_host(conf, directory, sources)
    try:
        host.connection.get()
    except HypervisorUnreachable as error:
        raise ConfigError(
            f"libvirt does not answer at {host.connection.uri}. Start libvirtd, and check that this user may "
            "connect to it and that [libvirt] connection_uri is right."
        ) from error
    return host


def connect_for_changes(conf: Any, directory: Path, sources: Sources | None = None) -> Hypervisor:
    """Connect as `connect` does, and start the privileged helper if it is needed."""
    host = connect(conf, directory, sources)
    if os.geteuid() != 0 and (host.settings.connection_uri or "/system").partition("?")[0].endswith("/system"):
        as_root.enable_helper(conf.config_file or ())
    return host


def adopt_if_due(conf: Any, directory: Path) -> None:
    """Adopt a host of Nova before its agent starts. Raises ConfigError, AdoptionRefused, and Unavailable to retry."""
    host = connect_for_changes(conf, directory)
    with closing(host.connection):
        is_first = not (directory / _STATE_FILE).exists()
        if adoption.is_due(host, is_first_start=is_first):
            with closing(open_bus(conf)) as bus:
                bus.connect()
                ask, address = partial(bus.call, adopt_host), conf.my_shared_fs_storage_ip or conf.my_block_storage_ip
                try:
                    adoption.adopt(host, directory, ask, share_address=address, is_first_start=is_first)
                except NoConsumer:
                    raise NoConsumer(topic="conductor", address=_OWN_BROKER) from None
            if AdoptedHost.find(directory):  # nova-compute may have changed the host's provider in Placement
                with closing(AgentState(directory)) as state:
                    state.delete_fingerprints("provider", [host.name])


def _delete_agent_state(directory: Path) -> None:
    for path in directory.glob(f"{_STATE_FILE}*"):
        path.unlink()


def create_parts(host: Hypervisor, directory: Path, bus: Bus) -> list[Any]:
    """Return the parts of an agent process that only a libvirt host has."""
    task = Task("bandwidth", bandwidth.REPAIR_SECONDS, partial(bandwidth.repair, host), first=0)
    repair = PeriodicTasks([task], log_failure)
    return [HostGuard(host, directory, bus), Part(repair.start, partial(repair.stop, 0))]


class HostGuard:
    """The part of an agent that keeps `kilonova export host` away, and ends or keeps the lock-out of nova-compute."""

    def __init__(self, host: Hypervisor, directory: Path, bus: Bus) -> None:
        self._host, self._directory, self._bus = host, directory, bus
        self._periodic = PeriodicTasks([Task("takeover", _POLL_SECONDS, self._check_finish)], log_failure)
        self._lock: int | None = None

    def start(self) -> None:
        self._lock = os.open(self._directory, os.O_RDONLY)
        with suppress(OSError):  # some network file systems cannot lock a directory
            fcntl.flock(self._lock, fcntl.LOCK_SH)
        if self._host.adopted:
            self._host.adopted.lock()
        self._periodic.start()

    def stop(self) -> None:
        self._periodic.stop(0)
        if self._host.adopted:
            self._host.adopted.unlock_if_unchanged()
        if self._lock is not None:
            os.close(self._lock)

    def _check_finish(self) -> None:
        try:
            if self._host.adopted is None or self._host.adopted.is_permanent:
                self._periodic.stop(0)
            elif self._bus.call(adopt_host, AdoptHost(self._host.name, str(self._host.node_uuid))).finished:
                self._host.adopted.make_permanent()
        except (KilonovaError, OSError) as error:
            LOG.debug("It is unknown whether the takeover is finished: %s", error)


def release(conf: Any, *, dry_run: bool) -> tuple[int, list[HostObstacle]]:
    """Give the host to nova-compute unless there are obstacles. Returns the number of guests, and the obstacles.

    Raises ConfigError, AgentRunning and GuestFailed.
    """
    directory = Path(conf.state_path)
    host = (connect if dry_run else connect_for_changes)(conf, directory)
    if host.node_uuid is None:
        raise ConfigError(f"{directory} has no file compute_id. Use the configuration file of this host's agent.")
    with (
        closing(host.connection),
        errors.translate(host.name),
        nullcontext() if dry_run else _excluding_agent(directory),
    ):
        count, obstacles = nova_release.find_obstacles(host)
        if not (dry_run or obstacles):
            nova_release.release(host)
            _delete_agent_state(directory)
            if host.adopted:
                host.adopted.delete()
    return count, obstacles


@contextmanager
def _excluding_agent(directory: Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise AgentRunning(path=str(directory)) from None
        yield
    finally:
        os.close(descriptor)
