"""Connects ports to Open vSwitch through os-vif: directly, with a hybrid bridge, by vhost-user or by a representor.

    INSTANCES/_ports/HOST/TAP.json    how a port is plugged

The record exists before the port is plugged and until it is unplugged. So the port is removed the way it was added,
also after a crash, or a change of its binding or of the options. os-vif is optional, and imported at its first use.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import msgspec

from kilonova.bus.guest import Vif
from kilonova.core.concurrency.bounded_call import BoundedCall
from kilonova.disk_images import files
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import bindings
from kilonova.virt.libvirt.network.settings import OsVifSettings

LOG = logging.getLogger(__name__)

_PORT_PREFIXES: Final = ("qvo", "vhu", "ibp", "pb", "vfr")  # those of os-vif's ports in Open vSwitch
_NIL: Final = "00000000-0000-0000-0000-000000000000"
_loading = threading.Lock()
_plugins: dict[OsVifSettings, Any] = {}


class PluggedPort(msgspec.Struct, frozen=True, omit_defaults=True):
    """All that os-vif needs to plug and unplug a port.

    socket: the path and mode of a vhost-user socket.
    pci_slot: the virtual function whose representor is plugged.
    """

    server: str
    id: str
    bridge: str
    mac: str | None = None
    mtu: int | None = None
    datapath_type: str | None = None
    hybrid: bool = False
    per_port_bridge: bool = False
    socket: tuple[str, str] | None = None
    pci_slot: str | None = None

    @classmethod
    def from_vif(cls, host: Hypervisor, server: str, vif: Vif) -> PluggedPort:
        """Return how this host would plug a port now. Raises GuestFailed for an unusable binding."""
        return cls(
            server,
            vif.id,
            vif.details.get("bridge_name") or host.settings.ovs_bridge,
            mac=vif.mac,
            mtu=vif.network.mtu,
            datapath_type=vif.details.get("datapath_type"),
            hybrid=bindings.is_hybrid(vif),
            per_port_bridge=host.os_vif is not None and host.os_vif.per_port_bridge,
            socket=bindings.get_socket(vif) if bindings.is_vhost_user(vif) else None,
            pci_slot=vif.pci_slot if bindings.has_representor(vif) else None,
        )

    def get_link_name(self, prefix: str) -> str:
        """Return the name of a hybrid port's Linux bridge (qbr), or of an end of its veth pair (qvb, qvo)."""
        return prefix + self.id[:11]


def read_record(host: Hypervisor, tap: str) -> PluggedPort | None:
    """Return how os-vif has plugged a port, or None if it has not. tap: the name that its tap has or would have."""
    with suppress(FileNotFoundError):
        return msgspec.json.decode(_get_record_path(host, tap).read_bytes(), type=PluggedPort)
    return None


def list_records(host: Hypervisor) -> dict[str, PluggedPort]:
    """Return the ports that os-vif has plugged on the host, by tap name."""
    paths = _get_record_path(host, "").parent.glob("*.json")
    return {path.stem: port for path in paths if (port := read_record(host, path.stem))}


def write_record(host: Hypervisor, port: PluggedPort) -> None:
    """Record a port before anything is created for it."""
    tap = host.get_tap_name(port.id)
    if read_record(host, tap) != port:
        (path := _get_record_path(host, tap)).parent.mkdir(parents=True, exist_ok=True)
        with files.create_atomically(path) as partial:
            partial.write_bytes(msgspec.json.encode(port))


def delete_record(host: Hypervisor, tap: str) -> None:
    """Delete the record of a port, if it has one, when nothing else is left of the port."""
    _get_record_path(host, tap).unlink(missing_ok=True)


def plug(host: Hypervisor, port: PluggedPort) -> None:
    """Add a port to Open vSwitch. Its tap must exist, if it has one. Idempotent. Raises OSError."""
    with _use_plugin(host, port.per_port_bridge) as plugin:
        plugin.plug(*_build_objects(plugin, port, host.get_tap_name(port.id)))


def unplug(host: Hypervisor, tap: str) -> None:
    """Remove a port from Open vSwitch, with its bridges, even if it was added without os-vif. Raises OSError."""
    port = read_record(host, tap)
    if port is None and (bridge := find_bridge(host, tap)):
        port = PluggedPort(_NIL, tap.removeprefix(host.tap_prefix) + _NIL[11:], bridge)  # names use only this part
    if port is not None:
        with _use_plugin(host, port.per_port_bridge) as plugin:
            plugin.unplug(*_build_objects(plugin, port, tap))
            names = (tap, *map(port.get_link_name, _PORT_PREFIXES))
            if any(name.startswith(names) for name in _list_ports(plugin)):  # os-vif only logs the database's errors
                raise OSError("Open vSwitch has not removed the port")


def find_bridge(host: Hypervisor, name: str) -> str | None:
    """Return the Open vSwitch bridge that has a port of this name, or None. Raises OSError."""
    with _use_plugin(host, per_port_bridge=False) as plugin:
        return _list_ports(plugin).get(name)


def read_interface(host: Hypervisor, name: str, columns: Sequence[str]) -> list[Any]:
    """Return columns of an interface in Open vSwitch's database. Raises OSError."""
    with _use_plugin(host, per_port_bridge=False) as plugin:
        return [plugin.ovsdb.ovsdb.db_get("Interface", name, column).execute(check_error=True) for column in columns]


def update_interface(host: Hypervisor, name: str, values: Mapping[str, Any]) -> None:
    """Change columns of an interface in Open vSwitch's database. Raises OSError."""
    with _use_plugin(host, per_port_bridge=False) as plugin:
        plugin.ovsdb.ovsdb.db_set("Interface", name, *values.items()).execute(check_error=True)


def _list_ports(plugin: Any) -> dict[str, str]:
    database = plugin.ovsdb.ovsdb
    bridges = database.db_list("Bridge", columns=["name", "ports"]).execute(check_error=True)
    ports = database.db_list("Port", columns=["_uuid", "name"]).execute(check_error=True)
    owners = {port: bridge["name"] for bridge in bridges for port in _to_list(bridge["ports"])}
    return {port["name"]: owners[port["_uuid"]] for port in ports if port["_uuid"] in owners}


def _to_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]  # the database returns a set of one as its member


def _get_datapath_type(plugin: Any, port: PluggedPort) -> str | None:
    """os-vif sets the bridge's datapath type. If the binding names none, the bridge keeps the one that it has."""
    if port.datapath_type:
        return port.datapath_type
    bridges = plugin.ovsdb.ovsdb.db_list("Bridge", columns=["name", "datapath_type"]).execute(check_error=True)
    return next((bridge["datapath_type"] for bridge in bridges if bridge["name"] == port.bridge), None)


def _build_objects(plugin: Any, port: PluggedPort, tap: str) -> tuple[Any, Any]:
    """Return os-vif's objects for the port and its server."""
    from os_vif.objects import instance_info, network, vif

    profile = {"interface_id": port.id, "datapath_type": _get_datapath_type(plugin, port)}
    fields = {
        "id": port.id,
        "address": port.mac,
        "network": network.Network(bridge=port.bridge, mtu=port.mtu),
        "port_profile": vif.VIFPortProfileOpenVSwitch(**profile, create_port=True),
    }
    if port.socket:
        made = vif.VIFVHostUser(**fields, path=port.socket[0], mode=port.socket[1])
    elif port.pci_slot:
        made = vif.VIFHostDevice(**fields, dev_address=port.pci_slot, dev_type="ethernet")
    elif port.hybrid:
        made = vif.VIFBridge(**fields, vif_name=tap, bridge_name=port.get_link_name("qbr"))
    else:
        made = vif.VIFOpenVSwitch(**fields, vif_name=tap, bridge_name=port.bridge)
    return made, instance_info.InstanceInfo(uuid=port.server)


def _get_record_path(host: Hypervisor, tap: str) -> Path:
    return host.instances_path / "_ports" / host.name / f"{tap}.json"


@contextmanager
def _use_plugin(host: Hypervisor, per_port_bridge: bool) -> Iterator[Any]:
    """Yield os-vif's Open vSwitch plug-in, and convert its errors to OSError."""
    assert host.os_vif is not None
    try:
        settings = replace(host.os_vif, per_port_bridge=per_port_bridge)
        yield _plugins[settings] if settings in _plugins else _get_loader(settings)()
    except Exception as error:
        LOG.exception("os-vif failed on %s", host.name)
        raise OSError(f"os-vif failed: {error}") from error


@cache
def _get_loader(settings: OsVifSettings) -> BoundedCall[Any]:
    """Return a call that loads the plug-in. Its first request to Open vSwitch's database has no timeout."""

    def load() -> Any:
        with _loading:
            if settings not in _plugins:
                _plugins[settings] = _load(settings)
            return _plugins[settings]

    overdue = partial(TimeoutError, f"{settings.ovsdb_connection} does not respond")
    return BoundedCall("os-vif", load, settings.ovs_vsctl_timeout or threading.TIMEOUT_MAX / 2, overdue)


def _load(settings: OsVifSettings) -> Any:
    import os_vif.objects
    from vif_plug_ovs import ovs, privsep

    os_vif.objects.register_all()
    if os.geteuid() == 0:  # it needs no privileged helper process then
        privsep.vif_plug.set_client_mode(False)
    plugin = ovs.OvsPlugin(settings)
    plugin.ovsdb.ovsdb  # noqa: B018  # connects, which must not happen in two threads at once
    return plugin
