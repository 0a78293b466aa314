"""The libvirt driver class, which dispatches each call to a module function and translates its errors."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Concatenate, ParamSpec, TypeVar

from kilonova.bus.guest import GuestSpec
from kilonova.core.concurrency import threads
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.driver import Changed, HostUnknown, HypervisorUnreachable
from kilonova.virt.host import DedicatedResources, HostIdentity, HostState, Usage
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import (
    choices,
    consoles,
    devices,
    diagnostics,
    guest_agent,
    keys,
    lifecycle,
    power,
    rescue,
)
from kilonova.virt.libvirt.host import inventory, nova_domains, orphans, resources
from kilonova.virt.libvirt.host.events import Watcher
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.migration import cold, live, live_monitor
from kilonova.virt.libvirt.storage import (
    disk_backends,
    image_cache,
    image_cache_records,
    shares,
    volume_extend_swap,
    volume_snapshots,
    volumes,
)
from kilonova.virt.libvirt.storage.ceph import startup as ceph_startup

P = ParamSpec("P")
T = TypeVar("T")


def _wrap_call(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Wrap a function of a Hypervisor as a driver method that takes a host name and translates errors."""

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        with errors.translate(_get_server_id(args) if args else host):
            return function(driver.hypervisor(host), *args, **kwargs)

    return method


def _wrap_change(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Turn a function that changes a guest into a method of the libvirt driver.

    The guest's power state changes during the call are expected, so they are not reported to the compute agent as
    events.
    """

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        hypervisor, server = driver.hypervisor(host), _get_server_id(args)
        with errors.translate(server), keys.pruning(hypervisor, server):
            if hypervisor.adopted:
                hypervisor.adopted.make_permanent()
            return driver._watchers[host].run_command(server, lambda: function(hypervisor, *args, **kwargs))

    return method


def _get_server_id(args: Sequence[object]) -> str:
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
        self._last_results: dict[tuple[str, object], Any] = {}
        self._closed = threading.Event()
        for name in self._hosts:
            _wrap_call(nova_domains.check_absent)(self, name)
        for host in self._hosts.values():
            for directory in filter(None, (host.instances_path, host.socket_dir)):
                directory.mkdir(parents=True, exist_ok=True)
            _wrap_call(image_cache_records.add_legacy_files)(self, host.name)
            _wrap_call(orphans.sweep)(self, host.name)
            _wrap_call(keys.sweep)(self, host.name)
            ceph_startup.start(host, self._closed)
            threads.start(f"image-cache-{host.name}", partial(image_cache.run_cleanup_loop, host, self._closed))

    def hypervisor(self, host: str) -> Hypervisor:
        """Return the Hypervisor of a host name. Raises HostUnknown."""
        if host not in self._hosts:
            raise HostUnknown(host=host)
        return self._hosts[host]

    def capabilities(self) -> frozenset[str]:
        return self._query_with_fallback(self.hosts()[0], resources.get_capabilities)

    def close(self) -> None:
        self._closed.set()
        for name, host in self._hosts.items():
            self._watchers[name].close()
            host.connection.close()

    def watch(self, changed: Changed) -> None:
        for watcher in self._watchers.values():
            watcher.start(changed)

    def silent_hosts(self) -> Collection[str]:
        return [name for name, watcher in self._watchers.items() if watcher.unreachable]

    def hosts(self) -> Sequence[str]:
        return tuple(self._hosts)

    def identity(self, host: str) -> HostIdentity:
        return self._last_results.get((host, resources.get_identity)) or self._query_with_fallback(
            host, resources.get_identity
        )

    def state(self, host: str) -> HostState:
        return self._query_with_fallback(host, resources.get_state)

    def usage(self, hosts: Iterable[str]) -> Mapping[str, Usage]:
        return {host: self._query_with_fallback(host, inventory.get_usage) for host in hosts}

    def held(self, hosts: Iterable[str]) -> Mapping[str, Sequence[DedicatedResources]]:
        """Return the guests' dedicated resources by host.

        Never uses a cached result: stale data could give two guests the same CPUs.
        """
        return {host: held for host in hosts if (held := _wrap_call(inventory.list_dedicated_resources)(self, host))}

    def cpu_times(self, hosts: Iterable[str]) -> Mapping[str, CpuTimes]:
        times = {}
        for host in hosts:
            with suppress(HypervisorUnreachable):
                times[host] = _wrap_call(resources.get_cpu_times)(self, host)
        return times

    def _query_with_fallback(self, host: str, query: Callable[[Hypervisor], T]) -> T:
        """Query a host, falling back to its last result while it is unreachable.

        The fallback lets the agent continue to serve its other hosts.
        """
        try:
            self._last_results[host, query] = _wrap_call(query)(self, host)
        except HypervisorUnreachable:
            if (host, query) not in self._last_results:
                raise
        result: T = self._last_results[host, query]
        return result

    connector = _wrap_call(volumes.get_connector)

    validate = _wrap_call(lifecycle.validate)
    has_shared_files = _wrap_call(lifecycle.has_shared_files)
    start = _wrap_change(lifecycle.start)
    remove = _wrap_change(lifecycle.remove)
    crash_dump = _wrap_call(power.crash_dump)
    power = _wrap_change(power.power)
    guest = _wrap_call(inventory.get_guest)
    spec = _wrap_call(inventory.get_spec)
    choices = _wrap_call(choices.get_choices)
    guests = _wrap_call(inventory.list_guests)

    check_keys = _wrap_call(keys.check_keys)
    delete_keys = _wrap_call(keys.delete_keys)

    attach = _wrap_change(devices.attach)
    detach = _wrap_change(devices.detach)

    grow = _wrap_change(volume_extend_swap.grow)
    swap = _wrap_change(volume_extend_swap.swap)
    take_snapshot = _wrap_change(volume_snapshots.take_snapshot)
    merge_snapshot = _wrap_change(volume_snapshots.merge_snapshot)
    mount = _wrap_call(shares.mount)
    unmount = _wrap_call(shares.unmount)
    cache_image = _wrap_call(image_cache.cache_image)
    cached_images = _wrap_call(image_cache.list_cached_images)

    unrescue = _wrap_change(rescue.unrescue)
    rescue = _wrap_change(rescue.rescue)

    snapshot = _wrap_call(disk_backends.snapshot)

    pack = _wrap_change(cold.pack)
    unpack = _wrap_change(cold.unpack)
    activate = _wrap_change(cold.activate)
    discard = _wrap_change(cold.discard)

    describe = _wrap_call(live.describe)
    offer = _wrap_change(live.offer)
    check = _wrap_call(live.check)
    migrate = _wrap_change(live_monitor.migrate)
    outgoing = _wrap_call(live_monitor.outgoing)
    steer = _wrap_change(live_monitor.steer)
    land = _wrap_change(live.land)
    withdraw = _wrap_change(live.withdraw)

    set_password = _wrap_call(guest_agent.set_password)
    quiesce = _wrap_call(guest_agent.quiesce)

    console_output = _wrap_call(consoles.console_output)
    console_address = _wrap_call(consoles.console_address)
    diagnostics = _wrap_call(diagnostics.get_diagnostics)
