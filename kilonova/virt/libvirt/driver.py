"""The libvirt driver class, which dispatches each call to a module function and translates its errors."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Concatenate, ParamSpec, TypeVar

from kilonova.bus.guest import GuestSpec
from kilonova.core.concurrency import threads
from kilonova.virt.driver import Changed, HostUnknown, HypervisorSilent
from kilonova.virt.host import Held, HostIdentity, HostState, Usage
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import consoles, devices, diagnostics, guest_agent, lifecycle, power, rescue
from kilonova.virt.libvirt.host import inventory, nova_domains, orphans, resources
from kilonova.virt.libvirt.host.events import Watcher
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.migration import cold, live, live_job
from kilonova.virt.libvirt.storage import (
    image_cache,
    image_cache_records,
    shares,
    snapshots,
    volume_changes,
    volume_snapshots,
    volumes,
)

P = ParamSpec("P")
T = TypeVar("T")


def _asks(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Wrap a function of a Hypervisor as a driver method that takes a host name and translates errors."""

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with errors.translated(_server(args) if args else host):
            return function(driver.hypervisor(host), *args, **kwargs)

    return method


def _changes(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Wrap a function that changes a guest as a driver method.

    `Watch` does not report the power states that the guest passes through during the call.
    """

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        hypervisor, server = driver.hypervisor(host), _server(args)
        with errors.translated(server):
            return driver._watchers[host].during(server, lambda: function(hypervisor, *args, **kwargs))

    return method


def _server(args: Sequence[object]) -> str:
    """Return the server id of a driver call: that of its GuestSpec argument, else the first argument."""
    return next((arg.uuid for arg in args if isinstance(arg, GuestSpec)), None) or str(args[0])


class LibvirtDriver:
    """The libvirt implementation of the `virt.driver` protocols, for one or more hosts.

    The constructor raises HypervisorUnreachable unless all hosts respond, and NovaDomainsFound if a host has guests of
    Nova.
    """

    name = "libvirt"
    quick = False

    def __init__(self, hosts: Iterable[Hypervisor]) -> None:
        self._hosts = {host.name: host for host in hosts}
        self._watchers = {name: Watcher(host) for name, host in self._hosts.items()}
        self._answers: dict[tuple[str, object], Any] = {}
        self._closed = threading.Event()
        for name in self._hosts:
            _asks(nova_domains.check_absent)(self, name)
        for host in self._hosts.values():
            for directory in filter(None, (host.instances_path, host.socket_dir)):
                directory.mkdir(parents=True, exist_ok=True)
            _asks(image_cache_records.add_earlier_files)(self, host.name)
            _asks(orphans.sweep)(self, host.name)
            threads.start(f"image-cache-{host.name}", partial(image_cache.keep_clean, host, self._closed))

    def hypervisor(self, host: str) -> Hypervisor:
        """Return the Hypervisor of a host name. Raises HostUnknown."""
        if host not in self._hosts:
            raise HostUnknown(host=host)
        return self._hosts[host]

    def capabilities(self) -> frozenset[str]:
        return self._latest(self.hosts()[0], resources.capabilities)

    def close(self) -> None:
        self._closed.set()
        for name, host in self._hosts.items():
            self._watchers[name].close()
            host.connection.close()

    def watch(self, changed: Changed) -> None:
        for watcher in self._watchers.values():
            watcher.start(changed)

    def silent_hosts(self) -> Collection[str]:
        return [name for name, watcher in self._watchers.items() if watcher.silent]

    def hosts(self) -> Sequence[str]:
        return tuple(self._hosts)

    def identity(self, host: str) -> HostIdentity:
        return self._answers.get((host, resources.identity)) or self._latest(host, resources.identity)

    def state(self, host: str) -> HostState:
        return self._latest(host, resources.state)

    def usage(self, hosts: Iterable[str]) -> Mapping[str, Usage]:
        return {host: self._latest(host, inventory.usage) for host in hosts}

    def held(self, hosts: Iterable[str]) -> Mapping[str, Sequence[Held]]:
        """Return the guests' dedicated resources by host.

        Never uses a cached result: stale data could give two guests the same CPUs.
        """
        return {host: held for host in hosts if (held := _asks(inventory.held)(self, host))}

    def _latest(self, host: str, query: Callable[[Hypervisor], T]) -> T:
        """Query a host, falling back to its last result while it is unreachable.

        The fallback lets the agent continue to serve its other hosts.
        """
        try:
            self._answers[host, query] = _asks(query)(self, host)
        except HypervisorSilent:
            if (host, query) not in self._answers:
                raise
        result: T = self._answers[host, query]
        return result

    connector = _asks(volumes.connector)

    start = _changes(lifecycle.start)
    remove = _changes(lifecycle.remove)
    crash_dump = _asks(power.crash_dump)
    power = _changes(power.power)
    guest = _asks(inventory.guest)
    guests = _asks(inventory.guests)

    attach = _changes(devices.attach)
    detach = _changes(devices.detach)

    grow = _changes(volume_changes.grow)
    swap = _changes(volume_changes.swap)
    take_snapshot = _changes(volume_snapshots.take_snapshot)
    merge_snapshot = _changes(volume_snapshots.merge_snapshot)
    mount = _asks(shares.mount)
    unmount = _asks(shares.unmount)
    cache_image = _asks(image_cache.cache_image)
    cached_images = _asks(image_cache.cached_images)

    unrescue = _changes(rescue.unrescue)
    rescue = _changes(rescue.rescue)

    snapshot = _asks(snapshots.snapshot)

    pack = _changes(cold.pack)
    unpack = _changes(cold.unpack)
    activate = _changes(cold.activate)
    discard = _changes(cold.discard)

    describe = _asks(live.describe)
    offer = _changes(live.offer)
    check = _asks(live.check)
    migrate = _changes(live_job.migrate)
    outgoing = _asks(live_job.outgoing)
    steer = _changes(live_job.steer)
    land = _changes(live.land)
    withdraw = _changes(live.withdraw)

    set_password = _asks(guest_agent.set_password)
    quiesce = _asks(guest_agent.quiesce)

    console_output = _asks(consoles.console_output)
    console_address = _asks(consoles.console_address)
    diagnostics = _asks(diagnostics.diagnostics)
