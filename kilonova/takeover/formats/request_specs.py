"""Converts flavors and request specs between Nova's versioned objects and Kilonova's structs."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.core import image_properties
from kilonova.core.numa import cpus
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import FlavorSpec, GroupSpec, ImageSpec, RequestSpec
from kilonova.takeover.formats import hardware
from kilonova.takeover.formats.versioned_objects import wrap
from kilonova.takeover.rows import INTEGERS, Row, check_types

_LISTS: Final = ("img_block_device_mapping", "img_mappings", "hw_numa_cpus", "hw_numa_mem", "traits_required")
_TRAIT: Final = "trait:"


def _convert(fields: Row, kind: type[Any]) -> Any:
    return msgspec.convert({name: value for name, value in fields.items() if value is not None}, kind, strict=False)


def flavor_from_nova(fields: Row) -> FlavorSpec:
    """Convert a Flavor. Raises ValueError."""
    specs = {key: str(value) for key, value in (fields.get("extra_specs") or {}).items() if value is not None}
    usual = {"id": fields.get("id") or 0, "root_gb": fields.get("root_gb") or 0, "extra_specs": specs}
    names = {name: str(fields.get(name) or fields.get("flavorid") or usual["id"]) for name in ("flavorid", "name")}
    flavor: FlavorSpec = _convert(fields | usual | names, FlavorSpec)
    sizes = (flavor.id, flavor.vcpus, flavor.memory_mb, flavor.root_gb, flavor.ephemeral_gb, flavor.swap)
    if any(size not in INTEGERS for size in sizes):
        raise ValueError("a number of the flavor is out of range")
    return flavor


def flavor_to_nova(flavor: FlavorSpec) -> Row:
    """Return a Flavor."""
    unused = {"vcpu_weight": 0, "created_at": None, "updated_at": None, "deleted_at": None, "deleted": False}
    return wrap("Flavor", **msgspec.structs.asdict(flavor), **unused)


def from_nova(fields: Row, instance: Row, *, is_bfv: bool) -> RequestSpec:
    """Convert the RequestSpec of a server. Raises msgspec.ValidationError."""
    hints = {
        name: [str(item) for item in value] if isinstance(value, list) else [str(value)]
        for name, value in (fields.get("scheduler_hints") or {}).items()
    }
    group = fields.get("instance_group")
    requests = (fields.get("pci_requests") or {}).get("requests") or ()
    spec = RequestSpec(
        project_id=instance["project_id"],
        user_id=instance["user_id"] or "",
        flavor=flavor_from_nova(fields["flavor"]),
        image=_image_from_nova(fields.get("image") or {}),
        num_instances=fields.get("num_instances") or 1,
        is_bfv=is_bfv,
        availability_zone=fields.get("availability_zone"),
        scheduler_hints=hints,
        group=_group_from_nova(group, hints) if group else None,
        pci_requests=tuple(hardware.pci_request_from_nova(row) for row in requests if row.get("alias_name")),
    )
    return check_types(spec)


def rebuild(instance: Row, requests: tuple[PciRequest, ...], group: GroupSpec | None, *, is_bfv: bool) -> RequestSpec:
    """Return a request spec that keeps a server in its zone and its group. instance: its row in Kilonova's schema."""
    stored = instance["system_metadata"].items()
    properties = {key.removeprefix("image_"): value for key, value in stored if key.startswith("image_")}
    return RequestSpec(
        project_id=instance["project_id"],
        user_id=instance["user_id"],
        flavor=msgspec.convert(instance["flavor"], FlavorSpec),
        image=ImageSpec(instance["image_ref"] or None, properties=properties),
        is_bfv=is_bfv,
        availability_zone=instance["availability_zone"],
        scheduler_hints={"group": [group.uuid]} if group else {},
        group=group,
        pci_requests=requests,
    )


def _group_from_nova(group: Row, hints: Row) -> GroupSpec:
    rules = {name: int(value) for name, value in (group.get("_rules") or {}).items()}
    return GroupSpec(group.get("uuid") or hints["group"][0], group.get("policy") or group["policies"][0], rules)


def _image_from_nova(fields: Row) -> ImageSpec:
    """Nova has parsed the image's properties, and Kilonova keeps them as Glance shows them."""
    parsed = {name: value for name, value in (fields.get("properties") or {}).items() if value is not None}
    properties = {name: str(value) for name, value in parsed.items() if name not in _LISTS}
    properties |= {f"{_TRAIT}{name}": "required" for name in parsed.get("traits_required", ())}
    properties |= {f"hw_numa_mem.{n}": str(size) for n, size in enumerate(parsed.get("hw_numa_mem", ()))}
    for number, numbers in enumerate(parsed.get("hw_numa_cpus", ())):
        properties[f"hw_numa_cpus.{number}"] = cpus.format_mask(hardware.mask_from_nova(numbers))
    image: ImageSpec = _convert(fields | {"properties": properties}, ImageSpec)
    return image


def to_nova(spec: RequestSpec, server: str, *, with_topology: bool = True) -> Row:
    """Return a RequestSpec, without what Nova does not store either. Raises TopologyInvalid."""
    flavor, group = spec.flavor, spec.group
    sources = flavor.vcpus, flavor.memory_mb, flavor.extra_specs, spec.image.properties
    topology = build_guest_topology(*sources) if with_topology else None
    requests = [wrap("InstancePCIRequest", **hardware.pci_request_to_nova(request)) for request in spec.pci_requests]
    return wrap(
        "RequestSpec",
        instance_uuid=server,
        project_id=spec.project_id,
        user_id=spec.user_id,
        flavor=flavor_to_nova(flavor),
        image=_image_to_nova(spec.image),
        numa_topology=topology and hardware.topology_to_nova(topology, server),
        pci_requests=wrap("InstancePCIRequests", instance_uuid=server, requests=requests),
        num_instances=spec.num_instances,
        is_bfv=spec.is_bfv,
        availability_zone=spec.availability_zone,
        scheduler_hints=spec.scheduler_hints,
        instance_group=group and _group_to_nova(group),
        limits=wrap("SchedulerLimits", numa_topology=None, vcpu=None, disk_gb=None, memory_mb=None),
        **dict.fromkeys(("force_hosts", "force_nodes", "ignore_hosts", "requested_destination", "retry")),
    )


def _group_to_nova(group: GroupSpec) -> Row:
    rules = {name: str(value) for name, value in group.rules.items()}
    return wrap("InstanceGroup", uuid=group.uuid, policy=group.policy, _rules=rules, members=None, hosts=None)


def _image_to_nova(image: ImageSpec) -> Row:
    stored = image.properties
    parsed = {name: image_properties.get_value(stored, name) for name in image_properties.PRESENT_NAMES - set(_LISTS)}
    parsed["traits_required"] = [
        name.removeprefix(_TRAIT) for name, value in stored.items() if name.startswith(_TRAIT) and value == "required"
    ] or None
    parsed["hw_numa_mem"] = [int(size) for size in _list_per_cell(stored, "hw_numa_mem")] or None
    parsed["hw_numa_cpus"] = [
        cpus.list_cpus(cpus.parse(text)) for text in _list_per_cell(stored, "hw_numa_cpus")
    ] or None
    properties = wrap("ImageMetaProps", **{name: value for name, value in sorted(parsed.items()) if value is not None})
    fields = {name: value for name, value in msgspec.structs.asdict(image).items() if value not in (None, "")}
    return wrap("ImageMeta", **fields | {"properties": properties})


def _list_per_cell(properties: Row, name: str) -> list[str]:
    values: list[str] = []
    while (key := f"{name}.{len(values)}") in properties:
        values.append(str(properties[key]))
    return values
