"""The libvirt driver class, which dispatches each call to a module function and translates its errors."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Concatenate, Final, ParamSpec, TypeVar, cast

from kilonova.bus.guest import GuestSpec
from kilonova.core.concurrency import threads
from kilonova.core.concurrency.bounded_call import BoundedCall
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.transient_errors import log_failure
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.driver import Changed, GuestState, HostUnknown, HypervisorUnreachable
from kilonova.virt.health_details import HostFault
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
from kilonova.virt.libvirt.host import guest_list, inventory, nova_domains, orphans, resources
from kilonova.virt.libvirt.host.events import Watcher
from kilonova.virt.libvirt.host.guest_calls import GuestCalls
from kilonova.virt.libvirt.host.health import HostProbes
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.set_aside import GuestSetAside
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

_HOST_QUERIES: Final = (
    resources.get_state, resources.get_cpu_times, inventory.get_usage, inventory.list_dedicated_resources,
    inventory.list_guests,
)  # fmt: skip
"""The queries that the agent makes for all guests or under its locks, and that must therefore not hang."""
_CLEANUPS: Final[Mapping[object, object]] = {lifecycle.remove: None, cold.discard: None, live.withdraw: True}
"""The calls that undo a move, with their results. A host with a leftover of the server has refused that move."""


def _wrap_call(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Wrap a function of a Hypervisor as a driver method that takes a host name and translates errors."""

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        hypervisor = driver.hypervisor(host)
        if not args:
            with errors.translate(host), hypervisor.connection.lease():
                return function(hypervisor, *args, **kwargs)
        with _calling(driver, hypervisor, _get_server_id(args)):
            return function(hypervisor, *args, **kwargs)

    return method


def _wrap_query(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Wrap a function that only reads a guest, and that users can call at will."""

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        hypervisor = driver.hypervisor(host)
        with _calling(driver, hypervisor, _get_server_id(args), function.__name__):
            return function(hypervisor, *args, **kwargs)

    return method


def _wrap_change(function: Callable[Concatenate[Hypervisor, P], T]) -> Callable[Concatenate[LibvirtDriver, str, P], T]:
    """Turn a function that changes a guest into a method of the libvirt driver.

    The guest's power state changes during the call are expected, so they are not reported to the compute agent as
    events.
    """

    def method(driver: LibvirtDriver, host: str, /, *args: P.args, **kwargs: P.kwargs) -> T:
        hypervisor, server = driver.hypervisor(host), _get_server_id(args)
        if function in _CLEANUPS and (aside := hypervisor.set_aside.get(server)) and not aside.has_server:
            return cast("T", _CLEANUPS[function])
        with _calling(driver, hypervisor, server), _refreshing(hypervisor, server), keys.pruning(hypervisor, server):
            if hypervisor.adopted:
                hypervisor.adopted.make_permanent()
            return driver._watchers[host].run_command(server, lambda: function(hypervisor, *args, **kwargs))

    return method


@contextmanager
def _calling(driver: LibvirtDriver, host: Hypervisor, server: str, query: str | None = None) -> Iterator[None]:
    if server in host.set_aside:
        raise GuestSetAside(server=server)
    with errors.translate(server), driver._calls[host.name].admit(server, query), host.connection.lease():
        yield


@contextmanager
def _refreshing(host: Hypervisor, server: str) -> Iterator[None]:
    """Keep the host's list of guests up to date with a block that changes one of them."""
    guests, is_lost = guest_list.get(host), False
    try:
        yield
    except Exception as error:
        is_lost = errors.is_connection_lost(error)
        raise
    finally:
        (guests.invalidate if is_lost else guests.refresh)(server)


def _get_server_id(args: Sequence[object]) -> str:
    """Return the server id of a driver call: that of its GuestSpec argument, else the first argument."""
    return next((arg.uuid for arg in args if isinstance(arg, GuestSpec)), None) or str(args[0])


class LibvirtDriver:
    """The libvirt implementation of the `virt.driver` protocols, for one or more hosts.

    The constructor raises HypervisorUnreachable unless all hosts respond, and NovaDomainsFound if a host has guests of
    Nova that are not set aside.
    """

    name = "libvirt"
    quick = False

    def __init__(self, hosts: Iterable[Hypervisor]) -> None:
        self._hosts = {host.name: host for host in hosts}
        self._probes = {name: HostProbes(host) for name, host in self._hosts.items()}
        self._calls = {
            name: GuestCalls(host.connection.stall_seconds, self._probes[name].is_listing_blocked)
            for name, host in self._hosts.items()
        }
        self._watchers = {name: Watcher(host, self._calls[name]) for name, host in self._hosts.items()}
        self._queries: dict[tuple[str, object], BoundedCall[Any]] = {
            (name, query): BoundedCall(
                "libvirt-query", partial(self._call, name, query), host.connection.patience / 2, HypervisorUnreachable
            )
            for name, host in self._hosts.items()
            for query in _HOST_QUERIES
        }
        self._last_results: dict[tuple[str, object], Any] = {}
        self._periodic: list[PeriodicTasks] = []
        for name in self._hosts:
            _wrap_call(nova_domains.check_absent)(self, name)
        for host in self._hosts.values():
            for directory in filter(None, (host.instances_path, host.socket_dir)):
                directory.mkdir(parents=True, exist_ok=True)
            _wrap_call(image_cache_records.add_legacy_files)(self, host.name)
            _wrap_call(orphans.sweep)(self, host.name)
            _wrap_call(keys.sweep)(self, host.name)
            self._call(host.name, lambda each: guest_list.get(each).load())
            self.usage([host.name])  # so that there is a result to fall back to
            self._start_tasks(ceph_startup.start(host) + image_cache.create_cleanup_tasks(host))
            threads.start(f"image-cache-{host.name}", partial(image_cache.remove_interrupted, host))

    def _start_tasks(self, tasks: list[Task]) -> None:
        self._periodic.append(PeriodicTasks(tasks, log_failure))
        self._periodic[-1].start()

    def hypervisor(self, host: str) -> Hypervisor:
        """Return the Hypervisor of a host name. Raises HostUnknown."""
        if host not in self._hosts:
            raise HostUnknown(host=host)
        return self._hosts[host]

    def capabilities(self) -> frozenset[str]:
        return self._query_with_fallback(self.hosts()[0], resources.get_capabilities)

    def close(self) -> None:
        for tasks in self._periodic:
            tasks.stop(0)  # they may hang with libvirt or the storage
        for name, host in self._hosts.items():
            self._watchers[name].close()
            host.connection.close()

    def watch(self, changed: Changed) -> None:
        for name, watcher in self._watchers.items():
            watcher.start(changed)
            self._start_tasks(self._probes[name].create_tasks())

    def silent_hosts(self) -> Collection[str]:
        return [host for host, fault in self.host_faults().items() if fault != "full"]

    def host_faults(self) -> Mapping[str, HostFault]:
        return {name: fault for name, probes in self._probes.items() if (fault := probes.find_fault())}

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

        Never uses an earlier result: stale data could give two guests the same CPUs.
        """
        return {host: held for host in hosts if (held := self._query(host, inventory.list_dedicated_resources))}

    def guests(self, host: str) -> Sequence[GuestState]:
        if self._probes[self.hypervisor(host).name].is_listing_blocked():
            raise HypervisorUnreachable
        return self._query(host, inventory.list_guests)

    def cpu_times(self, hosts: Iterable[str]) -> Mapping[str, CpuTimes]:
        times = {}
        for host in hosts:
            with suppress(HypervisorUnreachable):
                times[host] = self._query(host, resources.get_cpu_times)
        return times

    def _call(self, host: str, query: Callable[[Hypervisor], T]) -> T:
        return _wrap_call(query)(self, host)

    def _query(self, host: str, query: Callable[[Hypervisor], T]) -> T:
        """Query a host. One of `_HOST_QUERIES` raises HypervisorUnreachable if libvirt or the storage is late."""
        bounded: BoundedCall[T] | None = self._queries.get((host, query))
        return self._call(host, query) if bounded is None else bounded()

    def _query_with_fallback(self, host: str, query: Callable[[Hypervisor], T]) -> T:
        """Query a host, falling back to its last result while it is unreachable.

        The fallback lets the agent continue to serve its other hosts. The first query has none, so it waits.
        """
        if (host, query) not in self._last_results:
            self._last_results[host, query] = self._call(host, query)
        else:
            with suppress(HypervisorUnreachable):
                self._last_results[host, query] = self._query(host, query)
        result: T = self._last_results[host, query]
        return result

    def mark(self, host: str, server: str) -> str:
        with errors.translate(server):  # also for a guest that is set aside, whose move is being undone
            return cold.get_mark(self.hypervisor(host), server)

    connector = _wrap_call(volumes.get_connector)

    validate = _wrap_call(lifecycle.validate)
    has_shared_files = _wrap_call(lifecycle.has_shared_files)
    start = _wrap_change(lifecycle.start)
    remove = _wrap_change(lifecycle.remove)
    crash_dump = _wrap_call(power.crash_dump)
    power = _wrap_change(power.power)
    guest = _wrap_query(inventory.get_guest)
    spec = _wrap_query(inventory.get_spec)
    choices = _wrap_query(choices.get_choices)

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
    keep_original = _wrap_call(cold.keep_original)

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

    console_output = _wrap_query(consoles.console_output)
    console_address = _wrap_query(consoles.console_address)
    diagnostics = _wrap_query(diagnostics.get_diagnostics)
