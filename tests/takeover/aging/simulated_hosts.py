"""Simulated hosts with the names, nodes and guests of the copy, in place of those of Nova's fake driver."""

import json
from dataclasses import replace

import msgspec

from kilonova.bus.guest import GuestSpec, Image, Vif
from kilonova.core.server import BlockDevice
from kilonova.virt.host import HostIdentity, HostState
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.settings import SimulatedSettings
from kilonova.virt.simulated.store import Guest, GuestStore
from kilonova.workflows.steps.disks import to_disk

_NODE = ("host", "hypervisor_hostname", "uuid", "hypervisor_type", "hypervisor_version", "host_ip")
_SIZES = ("vcpus", "memory_mb", "local_gb")
_SERVER = ("uuid", "hostname", "project_id", "user_id", "vcpus", "memory_mb", "root_gb", "ephemeral_gb")


def write(directory, nodes, cell, guests=None):
    """Fill an agent's state directory.

    nodes: rows of Nova's `compute_nodes`.
    cell: the copy's database.
    guests: the servers that have one; by default all.
    """
    (directory / "nodes.json").write_text(json.dumps([{key: row[key] for key in _NODE + _SIZES} for row in nodes]))
    store = GuestStore(str(directory / "guests.db"), "off")
    for node in nodes:
        for row in cell.select("instances", host=node["host"], deleted=0):
            if guests is not None and row["uuid"] not in guests:
                continue
            spec = _build_spec(row, cell.select("block_device_mapping", instance_uuid=row["uuid"]))
            store.put(Guest(node["host"], spec, row["power_state"] or 1, 1, "2017-03-01T10:00:00.000000"))
    store.close()


def _build_spec(row, devices):
    return GuestSpec(
        name=row["display_name"],
        image=Image(row["image_ref"], {}),
        flavor=json.loads(row["flavor"]),
        vifs=msgspec.json.decode(row["network_info"], type=tuple[Vif, ...]),
        disks=tuple(map(to_disk, msgspec.convert(devices, list[BlockDevice], strict=False))),
        **{key: row[key] for key in _SERVER},
    )


def create_driver(conf, directory, sources):
    """The factory that `compute_driver` names."""
    copies = {
        node["host"]: (
            HostIdentity(*(node[key] for key in _NODE), supported_instances=(("x86_64", "fake", "hvm"),)),
            HostState(*(node[key] for key in _SIZES)),
        )
        for node in json.loads((directory / "nodes.json").read_text())
    }
    settings = replace(SimulatedSettings.from_conf(conf), copies=copies)
    return SimulatedDriver(str(directory / "guests.db"), settings=settings, sources=sources)
