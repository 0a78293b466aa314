"""The data plane service, which runs the reconciler at startup, on changes and periodically.

A write to the network database or a link change in the rootless namespace triggers a pass.
"""

from __future__ import annotations

import logging
import selectors
import socket
import threading
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import tables
from kilonova.embedded.network.api_conventions import NetworkContext
from kilonova.embedded.network.dataplane import desired_state, external_gateway, loopback_forwarding
from kilonova.embedded.network.dataplane.metadata_proxy import MetadataProxy
from kilonova.embedded.network.dataplane.reconciler import Reconciler, ReconcileResult
from kilonova.embedded.network.device_owners import belongs_to_server, build_event
from kilonova.rootless.client import RootlessNamespace

LOG = logging.getLogger(__name__)

_FULL_PASS_INTERVAL: Final = 30.0  # seconds
_FIRST_RETRY: Final = 0.25
_WATCH_INTERVAL: Final = 1.0  # seconds between checks for changed host addresses or a new rootless namespace


class DataPlane:
    """The service that keeps the rootless namespace's networks in sync with the network database.

    After `stop` the networks keep working, except for metadata and loopback forwarding. tap_prefixes: the tap name
    prefix of each host. A port is ACTIVE when it has a tap on the host that it is bound to.
    """

    def __init__(
        self, rootless: RootlessNamespace, api: NetworkContext, metadata: MetadataProxy, tap_prefixes: Mapping[str, str]
    ) -> None:
        self._rootless, self._api, self._metadata, self._tap_prefixes = rootless, api, metadata, tap_prefixes
        self._loopback, self._reconciler = loopback_forwarding.LoopbackForwarder(rootless), Reconciler(rootless)
        self._identity: object = None
        self._failures: dict[str, str] = {}
        self._next_thorough, self._stopping = 0.0, False
        self._pass_lock = threading.Lock()

    def start(self) -> None:
        """Build the networks, and start the threads that keep them in sync."""
        self._metadata.listeners.start()
        self._loopback.listeners.start()
        self.reconcile()
        self._stopper, self._stopped = socket.socketpair()
        self._threads = [threads.start("dataplane", self._run), threads.start("dataplane-watch", self._watch)]

    def stop(self) -> None:
        """Stop the data plane's threads and close all of its sockets."""
        self._stopping = True
        self._stopper.close()
        self._api.changed.set()
        for thread in self._threads:
            thread.join()
        self._stopped.close()
        with suppress(OSError):
            self._loopback.update([])
        self._loopback.listeners.stop()
        self._metadata.listeners.stop()

    def reconcile(self, *, thorough: bool = False) -> dict[str, str]:
        """Run one reconciliation pass, log new failures, and return all failures by component."""
        with self._pass_lock:
            try:
                failures = self._run_pass(thorough or clock.monotonic() >= self._next_thorough).failures
            except OSError as error:
                failures, self._next_thorough = {"the rootless namespace": str(error)}, 0.0
            for component, reason in failures.items() - self._failures.items():
                LOG.warning("Failed to set up networking for %s; will retry: %s", component, reason)
            self._failures = failures
            return failures

    def _run_pass(self, thorough: bool) -> ReconcileResult:
        if (identity := self._rootless.get_identity()) != self._identity:
            self._identity, self._reconciler, thorough = identity, Reconciler(self._rootless), True
            self._metadata.update((), ReconcileResult())
        rows = desired_state.read(self._api.database)
        topology = desired_state.build_topology(rows)
        self._metadata.forget_former_owners(topology.networks)
        result = self._reconciler.reconcile(topology, thorough=thorough)
        if thorough:
            self._next_thorough = clock.monotonic() + _FULL_PASS_INTERVAL
        self._metadata.update(topology.networks, result)
        with result.attempt("the host's loopback"):
            self._loopback.update(loopback_forwarding.list_desired_forwards(topology))
        known = [port for port in rows.ports if port["network_id"] not in result.failures]
        plugged = {
            port["id"]
            for port in known
            if (prefix := self._tap_prefixes.get(port["binding_host_id"]))
            if any(tap.startswith(prefix) for tap in result.taps.get(port["id"], ()))
        }
        report_port_status(self._api, known, plugged)
        return result

    def _run(self) -> None:
        retry = _FIRST_RETRY
        while True:
            self._api.changed.clear()
            if self._stopping:
                return
            failed = self.reconcile()
            self._api.changed.wait(retry if failed else self._next_thorough - clock.monotonic())
            retry = min(2 * retry, _FULL_PASS_INTERVAL) if failed else _FIRST_RETRY

    def _watch(self) -> None:
        """Trigger a pass when links or the host's addresses change, or the rootless namespace is recreated."""
        while not self._stopping:
            with selectors.DefaultSelector() as selector:
                selector.register(self._stopped, selectors.EVENT_READ)
                try:
                    self._follow_links(selector)
                except OSError as error:  # also when the kernel had more events than the socket holds
                    LOG.debug("Cannot watch the links of the rootless namespace: %s", error)
                    selector.select(_WATCH_INTERVAL)

    def _follow_links(self, selector: selectors.BaseSelector) -> None:
        environment = self._rootless.get_identity(), external_gateway.read_host_addresses()
        with self._rootless.open_link_events() as events:
            selector.register(events, selectors.EVENT_READ)
            self._api.changed.set()
            while not self._stopping and environment == (
                self._rootless.get_identity(),
                external_gateway.read_host_addresses(),
            ):
                if selector.select(_WATCH_INTERVAL):
                    with suppress(BlockingIOError):
                        while events.recv(1, socket.MSG_DONTWAIT):
                            self._api.changed.set()


def report_port_status(api: NetworkContext, ports: Iterable[Row], plugged: Collection[str]) -> None:
    """Set the status of servers' ports from the state of their tap devices, and notify compute.

    plugged: ids of the ports with a working tap device, which become ACTIVE; the rest of `ports` become DOWN. A port
    that has changed since its row was read is left for the next reconciliation pass.
    """
    for port in filter(belongs_to_server, ports):
        status, name = ("ACTIVE", "network-vif-plugged") if port["id"] in plugged else ("DOWN", "network-vif-unplugged")
        if port["status"] == status:
            continue
        unchanged = {"id": port["id"], "revision_number": port["revision_number"]}
        with api.database.write() as c:
            changed = tables.ports.update(c, unchanged, {"status": status, "updated_at": clock.utcnow()})
        if changed:
            api.emit([build_event(name, port)])
