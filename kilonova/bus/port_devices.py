"""The RPC method by which a host chooses PCI functions for SR-IOV and vDPA ports, before the ports are bound."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus.rpc_method import Call
from kilonova.core.pci.requests import PciRequest


class ChoosePortDevices(msgspec.Struct, frozen=True):
    """A request to choose a free function for each port of a guest that will be created, or of one that exists.

    requests: those of the ports, and for a new guest also those of its flavor.
    vcpus, memory_mb, extra_specs, properties: of the guest's flavor and image, for its NUMA topology.
    limits, devices_from: as in `Spawn`.
    cards: for ports with guaranteed bandwidth, the interface name of the physical function that was claimed for it.
    attach: the guest exists, and keeps its NUMA cells.
    """

    host: str
    server: str
    requests: tuple[PciRequest, ...]
    vcpus: int
    memory_mb: int
    extra_specs: dict[str, str] = {}
    properties: dict[str, Any] = {}
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}
    cards: dict[str, str] = {}
    attach: bool = False


class PortDevices(msgspec.Struct, frozen=True):
    """The binding profile entries of each port's function, by port id, or the reason why the host has none."""

    devices: dict[str, dict[str, Any]] = {}
    refusal: str | None = None


choose_port_devices = Call("choose_port_devices", "agent", ChoosePortDevices, PortDevices, kind="call")
