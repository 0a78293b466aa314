"""Finds what keeps a server from changing between Nova and Kilonova, although its rows can be converted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from kilonova.bus.guest import GuestSpec, Image, Vif
from kilonova.compute.servers import flavor_image_validation
from kilonova.core import image_properties, states
from kilonova.core.errors import KilonovaError
from kilonova.core.pci.requests import Alias
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import Row
from kilonova.takeover.server_import import ConvertedServer
from kilonova.takeover.server_reading import NovaServer
from kilonova.virt.libvirt import support_matrix

SHELVE: Final = "Shelve and offload it before the switch, and unshelve it afterwards."
_REPLACE: Final = "Resize or rebuild it to settings that Kilonova supports, or delete it."
_STATES: Final = {
    states.BUILDING: ("It is being built.", "Wait until it is built, or delete it."),
    states.RESIZED: ("Its resize is not confirmed.", "Confirm or revert the resize."),
    states.RESCUED: ("It is in rescue.", "Unrescue it."),
}


def find_common(rows: Mapping[str, list[Row]]) -> Iterator[Obstacle]:
    """Yield what blocks both directions. rows: those of an existing server in a cell of Kilonova, by table."""
    (instance,) = rows["instances"]
    subject, task = describe_server(instance), instance["task_state"]
    if task:
        remedy = "Wait until it has ended. If it is stuck, end it with `openstack server set --state error`."
        yield Obstacle(subject, f"It has the task {task}.", remedy)
    elif instance["vm_state"] in _STATES:
        yield Obstacle(subject, *_STATES[instance["vm_state"]])
    else:
        yield from _find_open_migrations(subject, rows["migrations"])


def _find_open_migrations(subject: str, migrations: list[Row]) -> Iterator[Obstacle]:
    for row in migrations:
        if row["status"] == "done" and row["migration_type"] == "evacuation":
            problem = f"Its evacuation has left a guest on {row['source_compute']}."
            remedy = (
                "Start that host's compute service, which removes it. If the host is gone, set the status of the"
                " migration to completed in the database."
            )
            yield Obstacle(subject, problem, remedy)
        elif row["status"] in UNDER_WAY:
            remedy = "Wait until it has ended. If it ended long ago, set its status to error in the database."
            yield Obstacle(subject, f"Its migration {row['uuid']} has the status {row['status']}.", remedy)


def find_for_import(source: NovaServer, server: ConvertedServer, aliases: Mapping[str, Alias]) -> Iterator[Obstacle]:
    """Yield what keeps Kilonova from operating an existing server of Nova."""
    instance, devices = server.instance, server.cell_rows["block_device_mapping"]
    subject = describe_server(instance)
    yield from find_common(server.cell_rows)
    if not server.api_rows["request_specs"]:
        yield Obstacle(subject, "It has no request spec.", "Restore the row of request_specs, or delete the server.")
    if not (instance["host"] or instance["launched_at"]):
        return
    if instance["host"] and not instance["compute_id"]:
        remedy = "Start nova-compute there, or evacuate or delete the server."
        yield Obstacle(subject, f"Its host {instance['host']} has no compute node {instance['node']}.", remedy)
    for device in devices:
        if device["volume_id"] and not device["attachment_id"]:
            remedy = "Stop the server, and run `nova-manage volume_attachment refresh`."
            yield Obstacle(subject, f"Its volume {device['volume_id']} has no attachment.", remedy)
    if source.instance["ephemeral_key_uuid"] or any(row["encrypted"] for row in source.rows["block_device_mapping"]):
        yield Obstacle(subject, "Its local disks are encrypted.", "Copy its data to a new server, and delete it.")
    if reason := _find_refused_setting(instance, aliases):
        yield Obstacle(subject, reason, _REPLACE)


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
