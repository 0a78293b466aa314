"""Syncs the hosts' inventories and traits to Placement in the background, sending only differences.

Provider generations are read from responses, never assumed. A hash of each provider's last synced state is stored
across restarts. After a restart, a single request for the provider list shows whether Placement still has them all.
This module must not depend on the conductor.
"""

from __future__ import annotations

import logging
import re
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any, Final, Protocol

from kilonova.agent import hardware, inventory
from kilonova.agent.inventory import Provider
from kilonova.agent.mdev_claims import Allocations
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.provider_config import EVERY_HOST
from kilonova.agent.settings import AgentSettings
from kilonova.core import clock, context, json, seeded_random
from kilonova.core.concurrency import run_token, runtime
from kilonova.core.errors import Conflict, Invalid, KilonovaError
from kilonova.virt.driver import Driver, Inventory, Pinning, need
from kilonova.virt.host import HostState

LOG = logging.getLogger(__name__)

FIRST_BATCH_SIZE: Final = 40  # hosts whose providers make the agent ready; the others follow in the background
_WORKERS: Final = 2
_CREATE_TOGETHER: Final = 20  # new hosts per request
_TRIES: Final = 4  # generation conflicts per host
_LIST_ALL: Final = 20  # from this many hosts, listing all providers is cheaper than a request for each
_HAD_CHILDREN: Final = "child providers"  # key in the agent's state: a host has had some, which may need deleting
_BACKOFF: Final = (0.2, 0.5, 1.0, 2.0, 5.0, 10.0)  # seconds, while Placement is unreachable


class Providers(Allocations, Protocol):
    """The part of the Placement client that the agent uses."""

    def ensure_provider(self, uuid: str, name: str, parent: str | None = None) -> int: ...

    def create_providers(self, providers: Sequence[dict[str, Any]]) -> bool: ...

    def delete_provider(self, uuid: str) -> bool: ...

    def ensure_resource_class(self, name: str) -> None: ...

    def ensure_trait(self, name: str) -> None: ...

    def get_inventory(self, uuid: str) -> tuple[dict[str, Any], int]: ...

    def set_inventory(self, uuid: str, inventory: dict[str, Any], generation: int) -> int: ...

    def get_traits(self, uuid: str) -> tuple[list[str], int]: ...

    def set_traits(self, uuid: str, traits: Iterable[str], generation: int) -> int: ...


class ResourceTracker:
    """A queue of hosts to sync to Placement, with worker threads that run only while it is not empty."""

    def __init__(self, placement: Providers, driver: Driver, state: AgentState, settings: AgentSettings) -> None:
        """Create the tracker, and check the configuration against the hosts. Raises Invalid."""
        self._placement, self._state, self._settings = placement, state, settings
        is_one_time = any(spec.tags.get("one_time_use") == "true" for spec in settings.device_spec)
        self._pinning = need(driver, Pinning) if is_one_time else None
        self._used: dict[str, frozenset[str]] = {}  # PCI devices that guests have used since the host's last sync
        self._inventory, self._capabilities = need(driver, Inventory), driver.capabilities()
        self._fingerprints = state.get_fingerprints("provider")
        self._computed: dict[
            str, tuple[tuple[HostState, bool, frozenset[str]], bytes]
        ] = {}  # inputs and their fingerprint
        self._had_children = settings.report_in_placement or bool(state.get_value(_HAD_CHILDREN))
        self._one_by_one = is_one_time
        self._disabled: set[str] = set()
        self._full = frozenset[str]()
        self._lock = threading.Lock()
        self._queue: deque[str] = deque()
        self._queued: set[str] = set()
        self._runtime = runtime.get()
        self._workers: dict[int, runtime.Loop] = {}
        self._failures = [0] * _WORKERS  # consecutive ones, by worker
        self._waiting = frozenset[str]()
        self._stopping = threading.Event()
        self.first_done = threading.Event()
        self.on_cards_adopted: Callable[[str], None] = lambda _host: None  # when `get_adopted_cards` has changed
        self._check_configuration()

    def _check_configuration(self) -> None:
        """Raise Invalid if the options do not fit the hosts, and warn about those that have no effect."""
        hosts, configs = self._inventory.hosts(), self._settings.provider_configs
        for host in hosts[:1]:
            hardware.check_host(self._inventory.state(host), self._settings)
        unused = configs.keys() - {EVERY_HOST}
        for host in hosts if unused else hosts[:1]:
            root = self._build_desired(host)
            unused -= {key for provider in (root, *root.children) for key in (provider.uuid, provider.name)}
        for identifier in sorted(unused):
            LOG.warning("%s: this agent has no resource provider %s", configs[identifier].place, identifier)

    def start(self, hosts: Sequence[str]) -> None:
        """Detect hosts whose provider is missing from Placement, and queue the first batch of hosts for syncing.

        `first_done` is set when that batch is synced. Safe to retry.
        """
        first = hosts[:FIRST_BATCH_SIZE]
        self._check(hosts if self._fingerprints else ())
        with self._lock:
            self._waiting = frozenset(host for host in first if self._differs(host))
        if not self._waiting:
            self.first_done.set()
        self.update(first)

    def update(self, hosts: Iterable[str]) -> None:
        """Queue a Placement sync for each of these hosts whose resource provider changed since its last sync."""
        with self._lock:
            for host in hosts:
                self._note_used_devices(host)
                if host not in self._queued and self._differs(host):
                    self._queue.append(host)
                    self._queued.add(host)
            worker_count = min(1 if run_token.is_enabled() or seeded_random.is_seeded() else _WORKERS, len(self._queue))
            for number in range(worker_count):
                if number not in self._workers and not self._stopping.is_set():
                    worker = self._runtime.create_loop("agent-tracker", partial(self._work, number))
                    worker.start()
                    self._workers[number] = worker

    def compare(self, hosts: Sequence[str]) -> None:
        """Check that Placement still has the hosts' providers, and recreate missing ones.

        Raises RemoteUnavailable.
        """
        self._check(hosts)
        self.update(hosts)

    def set_disabled(self, hosts: Iterable[str], disabled: Iterable[str]) -> None:
        """Record which of `hosts` are disabled, and queue a sync for each host whose status changed."""
        considered, off = frozenset(hosts), frozenset(disabled)
        with self._lock:
            changed = (self._disabled & considered) ^ (off & considered)
            self._disabled ^= changed
        self.update(sorted(changed))

    def set_full(self, hosts: Iterable[str], timeout: float) -> None:
        """Make Placement show these hosts, and no others, as full. Waits up to `timeout` seconds for the update."""
        before, self._full = self._full, frozenset(hosts)
        changed, deadline = before ^ self._full, clock.monotonic() + timeout
        self.update(sorted(changed))
        with run_token.release():
            while not changed.isdisjoint(self._queued) and clock.monotonic() < deadline:
                clock.sleep(0.005)

    @property
    def idle(self) -> bool:
        """Whether no update for Placement is queued or being sent."""
        with self._lock:
            return not self._queued

    def stop(self) -> None:
        """Stop the worker threads after their current requests."""
        self._stopping.set()
        with self._lock:
            workers = list(self._workers.values())
        for worker in workers:
            worker.wake()
            worker.join(10)

    def _get_host_state(self, host: str) -> HostState:
        state = self._inventory.state(host)
        return replace(state, full=True) if host in self._full else state

    def _build_desired(self, host: str) -> Provider:
        return self._build_provider(host, *self._get_facts(host))

    def _get_facts(self, host: str) -> tuple[HostState, bool, frozenset[str]]:
        return self._get_host_state(host), host in self._disabled, self._used.get(host, frozenset())

    def _note_used_devices(self, host: str) -> None:
        """Remember the devices of the host's guests, so that one-time devices are reserved even if a guest is brief."""
        if self._pinning is not None:
            held = (row.pci_devices for row in self._pinning.held([host]).get(host, ()))
            self._used[host] = self._used.get(host, frozenset()).union(*held)

    def _build_provider(self, host: str, state: HostState, disabled: bool, used: frozenset[str]) -> Provider:
        identity = self._inventory.identity(host)
        return inventory.build_provider(
            identity, state, self._settings, self._capabilities, disabled=disabled, used=used
        )

    def _differs(self, host: str) -> bool:
        if host not in self._fingerprints:
            return True
        facts = self._get_facts(host)
        known = self._computed.get(host)
        if known is None or known[0] != facts:
            known = self._computed[host] = facts, self._build_provider(host, *facts).fingerprint
        return self._fingerprints.get(host) != known[1]

    def _check(self, hosts: Sequence[str]) -> None:
        """Mark a host as not synced if Placement has no resource provider with the host's name."""
        known = [(host, self._inventory.identity(host)) for host in hosts if host in self._fingerprints]
        if not known:
            return
        if len(known) >= _LIST_ALL:
            providers = self._placement.list_providers()
        else:
            providers = [row for _, identity in known for row in self._placement.list_providers(uuid=identity.uuid)]
        names = {row["uuid"]: row["name"] for row in providers}
        gone = [host for host, identity in known if names.get(identity.uuid) != identity.node]
        if gone:
            LOG.warning("%s of %s providers are not in placement and will be recreated", len(gone), len(known))
        for host in gone:
            del self._fingerprints[host]
        self._state.delete_fingerprints("provider", gone)

    # -- the background

    def _work(self, worker: int) -> float | None:
        """Sync the queued hosts. Returns the seconds until a retry if Placement cannot be used."""
        context.service_context()
        while not self._stopping.is_set():
            if self._create_together():
                continue
            host = self._take(worker)
            if host is None:
                break
            try:
                with run_token.hold():
                    self._sync(host)
                self._failures[worker] = 0
            except (Conflict, Invalid) as error:  # affects only this host
                LOG.error("The provider of %s could not be brought up to date: %s", host, error.text)
            except KilonovaError as error:  # unreachable or unauthorized: affects all hosts
                if not self._failures[worker]:
                    LOG.warning("Placement cannot be used, trying again: %s", error.text)
                self._finish(host, again=True)
                self._failures[worker] += 1
                return _BACKOFF[min(self._failures[worker], len(_BACKOFF)) - 1]
            except Exception:
                LOG.exception("The provider of %s could not be brought up to date", host)
            self._finish(host)
        return None

    def _create_together(self) -> bool:
        """Create the providers of the next hosts with one request, if all are new. Returns whether it did.

        After an error the next host is synced alone, which reports the reason; after a refusal, all hosts are.
        """
        with self._lock:
            hosts = list(islice(self._queue, _CREATE_TOGETHER))
            if self._one_by_one or len(hosts) < _CREATE_TOGETHER or any(host in self._fingerprints for host in hosts):
                return False
            for _ in hosts:
                self._queue.popleft()
        try:
            with run_token.hold():
                created = self._create_all(hosts)
            self._one_by_one |= not created
        except Exception as error:
            LOG.debug("The providers of %s and further hosts could not be created together: %s", hosts[0], error)
            created = False
        for host in hosts if created else reversed(hosts):
            self._finish(host, again=not created)
        if created:
            self.update(hosts)  # those that changed meanwhile
        return created

    def _create_all(self, hosts: Sequence[str]) -> bool:
        facts = {host: self._get_facts(host) for host in hosts}
        desired = {host: self._build_provider(host, *facts[host]) for host in hosts}
        if any(row.children or any(map(_is_custom, row.inventory)) for row in desired.values()):
            return False
        for name in sorted({name for row in desired.values() for name in filter(_is_custom, row.traits)}):
            self._placement.ensure_trait(name)
        if not self._placement.create_providers([inventory.to_document(row) for row in desired.values()]):
            return False
        fingerprints = {host: row.fingerprint for host, row in desired.items()}
        self._state.store_fingerprints("provider", fingerprints)
        self._computed |= {host: (facts[host], fingerprints[host]) for host in hosts}
        self._fingerprints |= fingerprints
        return True

    def _take(self, worker: int) -> str | None:
        with self._lock:
            if not self._queue:
                del self._workers[worker]
                return None
            return self._queue.popleft()

    def _finish(self, host: str, *, again: bool = False) -> None:
        with self._lock:
            if again:
                self._queue.appendleft(host)
                return
            self._queued.discard(host)
            self._waiting -= {host}
            if not self._waiting:
                self.first_done.set()

    def _sync(self, host: str) -> None:
        facts = self._get_facts(host)
        desired = self._build_provider(host, *facts)
        for attempt in range(_TRIES):
            try:
                self._send(desired)
                self._send_children(host, desired)
                break
            except Conflict:
                if attempt == _TRIES - 1:
                    raise
        self._fingerprints[host] = desired.fingerprint
        self._state.store_fingerprints("provider", {host: self._fingerprints[host]})
        if facts[2]:
            with self._lock:
                self._used[host] -= facts[2]
                self._note_used_devices(host)
        if self._differs(host):  # disabled or enabled while it was being sent
            self._sync(host)

    def _set_traits(self, uuid: str, names: frozenset[str], generation: int) -> int:
        """Replace a provider's traits, without the standard ones that an older Placement names as unknown."""
        try:
            return self._placement.set_traits(uuid, names, generation)
        except Invalid as error:
            if not (unknown := names.intersection(re.findall(r"\w+", error.text.partition("No such trait")[2]))):
                raise
        LOG.warning("Placement is too old for these traits of provider %s: %s", uuid, ", ".join(sorted(unknown)))
        return self._set_traits(uuid, names - unknown, generation)

    def _send_children(self, host: str, desired: Provider) -> None:
        """Sync a host's child providers, and delete those of devices that are no longer offered.

        A child that exists under its name keeps its UUID, which Nova may have chosen, and so its allocations.
        """
        if desired.children and not self._had_children:
            self._state.set_value(_HAD_CHILDREN, "yes")
            self._had_children = True
        if not self._had_children:
            return
        existing = {row["name"]: row for row in self._placement.list_providers(in_tree=desired.uuid)}
        self._store_adopted_cards(host, desired, existing)
        for child in desired.children:
            self._send(replace(child, uuid=existing.pop(child.name, {}).get("uuid", child.uuid)), desired.uuid)
        for row in existing.values():
            if not inventory.is_own_child(desired, row["uuid"], row["name"]):
                continue
            if self._settings.report_only:
                LOG.warning("The provider %s would be deleted without [reconcilers] report_only", row["name"])
                continue
            try:
                self._placement.delete_provider(row["uuid"])
            except Conflict as error:
                LOG.error("The provider %s is no longer offered but still in use: %s", row["name"], error.text)

    def _store_adopted_cards(self, host: str, desired: Provider, existing: dict[str, Any]) -> None:
        adopted = {
            child.name.rpartition("_")[2].lower(): uuid
            for child in desired.children
            if (uuid := existing.get(child.name, {}).get("uuid", child.uuid)) != child.uuid
        }
        if adopted != self.get_adopted_cards(desired.uuid):
            self._state.set_value(f"cards of {desired.uuid}", json.dump_str(adopted))
            self.on_cards_adopted(host)

    def get_adopted_cards(self, root: str) -> dict[str, str]:
        """Return the UUIDs that Nova has chosen for the providers of a host's PCI cards, by address."""
        return dict(json.loads(self._state.get_value(f"cards of {root}") or "{}"))

    def _send(self, desired: Provider, parent: str | None = None) -> None:
        for name in filter(_is_custom, desired.inventory):
            self._placement.ensure_resource_class(name)
        for name in filter(_is_custom, desired.traits):
            self._placement.ensure_trait(name)
        generation = self._placement.ensure_provider(desired.uuid, desired.name, parent)
        existing: dict[str, Any] = {}
        traits: list[str] = []
        if generation:  # a provider that was never changed has nothing to keep
            existing, _ = self._placement.get_inventory(desired.uuid)
            traits, generation = self._placement.get_traits(desired.uuid)
        sent = inventory.merge_inventory(desired, existing)
        if not _is_same_inventory(sent, existing):
            generation = self._placement.set_inventory(desired.uuid, sent, generation)
        names = inventory.merge_traits(desired, traits)
        if names != frozenset(traits):
            generation = self._set_traits(desired.uuid, names, generation)
        if any(map(_is_custom, sent)):
            self._remove_unconfigured(desired, sent, generation)

    def _remove_unconfigured(self, desired: Provider, sent: dict[str, dict[str, Any]], generation: int) -> None:
        """Remove the inventories that provider.yaml had and no longer has, unless servers still use them."""
        key = f"configured classes of {desired.uuid}"
        before = frozenset((self._state.get_value(key) or "").split())
        removed = (before & sent.keys()) - desired.inventory.keys()
        try:
            if removed:
                rest = {name: row for name, row in sent.items() if name not in removed}
                self._placement.set_inventory(desired.uuid, rest, generation)
                removed = frozenset()
        except Conflict as error:
            LOG.error("%s keeps %s, which provider.yaml no longer has: %s", desired.name, min(removed), error.text)
        if before != desired.configured | removed:
            self._state.set_value(key, " ".join(desired.configured | removed))


def _is_custom(name: str) -> bool:
    return name.startswith("CUSTOM_")


def _is_same_inventory(sent: dict[str, dict[str, Any]], existing: dict[str, Any]) -> bool:
    """Return whether Placement already has this inventory, ignoring extra fields in its response."""
    if sent.keys() != existing.keys():
        return False
    return all(existing[name].get(key) == value for name, row in sent.items() for key, value in row.items())
