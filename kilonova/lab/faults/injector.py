"""Injection and removal of one cloud's faults: validates their targets, and marks hosts as down, hung or full."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import lookup
from kilonova.core import ids
from kilonova.core.errors import Invalid
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.lab.faults.active_faults import ActiveFaults, Fault
from kilonova.lab.faults.api_faults import Operations, find_service, normalize_operation
from kilonova.lab.faults.driver_faults import CommandFaults
from kilonova.lab.faults.fencing import LabFencing
from kilonova.lab.faults.host_outages import Agent, HostOutages
from kilonova.lab.faults.kinds import (
    AGENT_SILENT,
    API_DELAY,
    API_ERROR,
    HOST_FULL,
    HOST_UNREACHABLE,
    HYPERVISOR_HUNG,
    FaultKind,
)


class FaultInvalid(Invalid):
    code, message = "fault_impossible", "This fault cannot be set: {reason}."


class FaultInjector:
    """The thread-safe entry point for injecting and removing a cloud's faults.

    Create it before the cloud's compute agent starts.
    """

    def __init__(
        self, api: ApiContext, agent: Agent, directory: AgentDirectory, list_operations: Callable[[], Operations]
    ) -> None:
        self.active = ActiveFaults()
        self.fencing = LabFencing(self.active, self._power_off)
        self._api, self._agent, self._list_operations = api, agent, list_operations
        self._silent = HostOutages(api, agent, directory)
        self._lock = threading.Lock()
        self._fenced = frozenset[str]()  # hung hosts that are off until their fault is removed
        agent.intercept(CommandFaults(self.active, self._list_server_names).check_command)

    def add(self, kind: FaultKind, given: Mapping[str, Any]) -> Fault:
        """Validate and inject a fault. Raises FaultInvalid, OperationUnknown or FaultLimitExceeded."""
        parameters = kind.get_defaults() | dict(given)
        if kind in (API_ERROR, API_DELAY):
            parameters["service"] = find_service(self._list_operations(), given.get("operation"), given.get("service"))
        if (parameters.get("service"), parameters.get("callers")) == ("identity", "services"):
            raise FaultInvalid(reason="no token could be checked any more, so nobody could remove it")
        resolvers = {"operation": normalize_operation, "host": self._require_host, "image": self._resolve_image_id}
        resolved = {name: resolve(given[name]) for name, resolve in resolvers.items() if name in given}
        fault = self.active.add(kind, parameters, parameters | resolved)
        self._apply()
        return fault

    def remove(self, fault_id: str) -> None:
        """Remove a fault and end its effects. Raises FaultNotFound."""
        self.active.remove(fault_id)
        self._apply()

    def clear(self) -> None:
        """Remove all faults and end their effects."""
        self.active.clear()
        self._apply()

    def check_host(self, host: str, address: str | None) -> str | None:
        """Return how a host responds, or None. One that the cloud no longer has, or that is fenced, is off."""
        is_off = host not in self._agent.hosts or host in self._fenced
        return None if is_off else self.fencing.check(host, address)

    def _power_off(self, host: str) -> None:
        self._agent.stop_all_guests(host)
        with self._lock:
            self._fenced |= {host}
        self._apply()

    def _apply(self) -> None:
        with self._lock:
            hung = self._list_affected_hosts(HYPERVISOR_HUNG)
            self._fenced &= hung
            self._agent.set_hung(hung)
            silent = self._list_affected_hosts(AGENT_SILENT) | self._list_affected_hosts(HOST_UNREACHABLE)
            self._silent.set(silent | self._fenced)
            self._agent.set_full(self._list_affected_hosts(HOST_FULL))
        self._agent.resume()

    def _list_affected_hosts(self, kind: FaultKind) -> frozenset[str]:
        named = frozenset(fault.selectors.get("host", "") for fault in self.active.list_by_kind(kind))
        return frozenset(self._agent.hosts) if "" in named else named

    def _require_host(self, name: str) -> str:
        hosts = self._agent.hosts
        if name not in hosts:
            raise FaultInvalid(reason=f"there is no host {name}; the hosts are {hosts[0]} to {hosts[-1]}")
        return name

    def _resolve_image_id(self, image: str) -> str:
        images = self._api.images.list_images(**{"id" if ids.is_uuid_like(image) else "name": image})
        if not images:
            raise FaultInvalid(reason=f"there is no image {image}")
        if len(images) > 1:
            raise FaultInvalid(reason=f"{len(images)} images have the name {image}; give the id of one")
        return str(images[0]["id"])

    def _list_server_names(self, server: str) -> list[str]:
        return [record.display_name for record in lookup.load_from_cells(self._api, [server])]
