"""Finds what keeps a server from changing between Nova and Kilonova, although its rows can be converted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from kilonova.bus.adoption import UNBOUND
from kilonova.bus.guest import GuestSpec, Image, Vif
from kilonova.compute.servers import flavor_image_validation
from kilonova.core import image_properties, states
from kilonova.core.errors import KilonovaError
from kilonova.core.pci.requests import Alias
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.takeover import obstacle_kinds as kinds
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import Row
from kilonova.virt.libvirt import support_matrix

SHELVE: Final = "Shelve and offload it before the switch, and unshelve it afterwards."
_STATES: Final = {
    states.BUILDING: (kinds.BUILD, "It is being built."),
    states.RESIZED: (kinds.RESIZE, "Its resize is not confirmed."),
    states.RESCUED: (kinds.RESCUE, "It is in rescue."),
}


def find_common(rows: Mapping[str, list[Row]]) -> Iterator[Obstacle]:
    """Yield what blocks both directions. rows: those of an existing server in a cell of Kilonova, by table."""
    (instance,) = rows["instances"]
    subject, task = describe_server(instance), instance["task_state"]
    if instance["vm_state"] == states.BUILDING and instance["host"]:
        yield kinds.TASK.of(subject, "It is being built.")
    elif instance["vm_state"] in _STATES and (not task or instance["vm_state"] == states.BUILDING):
        kind, problem = _STATES[instance["vm_state"]]
        yield kind.of(subject, problem)
    elif task:
        yield kinds.TASK.of(subject, f"It has the task {task}.")
    else:
        for row in (row for row in rows["migrations"] if row["status"] in UNDER_WAY):
            problem = f"Its migration {row['uuid']} has the status {row['status']}."
            yield kinds.TASK.of(subject, problem, "Wait until it has ended.")


def find_for_import(source: NovaServer, server: ConvertedServer, aliases: Mapping[str, Alias]) -> Iterator[Obstacle]:
    """Yield what else keeps Kilonova from operating an existing server of Nova."""
    instance, subject = server.instance, describe_server(server.instance)
    if source.instance["vm_state"] not in states.STATUS:
        yield kinds.STATE.of(subject, "Its vm_state is not a state of Nova.")
    if not (instance["host"] or instance["launched_at"]):
        return
    devices = source.rows["block_device_mapping"]
    if source.instance["ephemeral_key_uuid"] or any(row.get("encrypted") for row in devices):
        yield kinds.ENCRYPTED_DISKS.of(subject, "Its local disks are encrypted.")
    for vif in instance["network_info"] if source.node_uuid else ():
        if vif["vif_type"] in UNBOUND:
            yield kinds.PORT_BINDING.of(subject, f"Its port {vif['id']} is not bound on {instance['host']}.")
    if reason := _find_refused_setting(instance, aliases):
        yield kinds.HARDWARE.of(subject, reason)


def _find_refused_setting(instance: Row, aliases: Mapping[str, Alias]) -> str | None:
    """Return why Kilonova would refuse to start the server's guest again. The check on its host finds more."""
    flavor, properties = msgspec.convert(instance["flavor"], FlavorSpec), _get_image_properties(instance)
    specs = {key: value for key, value in flavor.extra_specs.items() if "VGPU" not in key}  # only its host can tell
    guest = GuestSpec(
        name=instance["display_name"],
        **{
            key: instance[key] for key in ("uuid", "hostname", "project_id", "user_id", "vcpus", "memory_mb", "root_gb")
        },
        image=Image(instance["image_ref"], properties),
        flavor={"extra_specs": specs},
        vifs=msgspec.convert(instance["network_info"] if instance["host"] else [], tuple[Vif, ...]),
        strict=True,
    )
    try:
        image_properties.check(properties)
        flavor_image_validation.check(flavor, ImageSpec(properties=properties), aliases, strict=True)
        support_matrix.check(guest)
    except KilonovaError as error:
        return str(error.details.get("reason") or error.text)
    return None


def _get_image_properties(instance: Row) -> dict[str, Any]:
    return {key[6:]: value for key, value in instance["system_metadata"].items() if key.startswith("image_")}


def describe_server(instance: Row) -> str:
    """Return the subject of an obstacle, for a row of `instances` of either schema."""
    return f"server {instance['uuid']} ({instance['display_name']})"
