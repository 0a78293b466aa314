"""Puts the cloud file together, and copies the resources of the compute, image and volume services."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import yaml
from openstack.connection import Connection
from openstack.utils import maximum_supported_microversion

from kilonova.conf import cloud_file
from kilonova.conf.groups import simulated
from kilonova.operate.cloud_export import networks
from kilonova.operate.cloud_export.source import CloudUnreadable, Entry, Source, prune, sort_by_name

_HEADING: Final = "Written by `kilonova cloud-file`. Start a cloud with these names: kilonova up --cloud-file FILE"
_NEVER_COPIED: Final = (
    "Never copied: hosts and aggregates; servers and server groups; ports, floating IPs and load balancers; volumes "
    "and snapshots; QoS and RBAC policies, subnet pools and address groups; the zones of networks and volumes; hidden "
    "images, other projects' community images and all image data; users, domains and other projects; the ids of "
    "projects, volume types and rules; the project's description and tags; extra specs that the user cannot see."
)
_FLAVOR_SIZES: Final = {name: name for name in ("vcpus", "ram", "disk", "swap")} | {
    "ephemeral": "OS-FLV-EXT-DATA:ephemeral"
}
_IMAGE_PROPERTIES: Final = (
    *("architecture", "os_distro", "os_version", "os_type", "os_admin_user"),
    *("hw_qemu_guest_agent", "os_require_quiesce"),  # they decide whether password changes and snapshots work
)
_IMAGE_DATA: Final = ("size", "checksum", "os_hash_algo", "os_hash_value", "self", "file", "schema")
_VOLUME_SPECS: Final = ("multiattach", "RESKEY:availability_zones")
_QUOTAS: Final = {
    "compute": ("instances", "cores", "ram", "key_pairs", "metadata_items", "server_groups", "server_group_members"),
    "network": (
        *("network", "subnet", "port", "router", "floatingip", "security_group", "security_group_rule"),
        *("rbac_policy", "subnetpool", "router_route", "address_scope", "address_group"),
    ),
    "volume": ("volumes", "snapshots", "gigabytes", "per_volume_gigabytes", "backups", "backup_gigabytes", "groups"),
    "load_balancer": ("loadbalancer", "listener", "pool", "member", "healthmonitor", "l7policy", "l7rule"),
}
_QUOTA_PATHS: Final = {
    "compute": ("compute", "/os-quota-sets", "quota_set"),
    "network": ("network", "/quotas", "quota"),
    "volume": ("block_storage", "/os-quota-sets", "quota_set"),
    "load_balancer": ("load_balancer", "/lbaas/quotas", "quota"),
}
_QUOTA_ALIASES: Final = {"load_balancer": "loadbalancer", "health_monitor": "healthmonitor"}
_HOSTS_PER_ZONE: Final = 4
_MIB: Final = 2**20


def export(session: Any, region: str | None, interface: str) -> tuple[str, list[str]]:
    """Return the text of the cloud file, and a sentence for each part that is missing from it.

    session: of keystoneauth. Raises CloudUnreadable if the login fails, or a service fails other than by refusing.
    """
    source = Source(Connection(session=session, region_name=region, interface=interface))
    access = source.read("login", lambda _: session.auth.get_access(session), required=True)
    if not access.project_id:
        raise CloudUnreadable(what="resources", reason="the credentials select no project")
    source.project_id, source.project_name = access.project_id, access.project_name
    document = {"defaults": False, "multiattach_type": False} | prune(_read_sections(source, region))
    warnings = [*source.list_warnings(), _NEVER_COPIED]
    text = "".join(f"# {line}\n" for line in (_HEADING, *warnings))
    text += yaml.safe_dump(document, sort_keys=False, allow_unicode=True, width=120)
    try:
        cloud_file.parse("line", text)
    except cloud_file.CloudFileInvalid as error:
        warnings.append(f"Correct the file before you use it: {error.text.replace(':', ' ', 1)}.")
    return text, warnings


def _read_sections(source: Source, region: str | None) -> Entry:
    flavors = source.read("flavors", _list_flavors, required=True)
    zones = source.read("availability zones", _list_zones) or []
    copied = source.read("networks", networks.list_networks) or []
    types = source.read("volume types", _list_volume_types) or []
    quotas = {name: source.read(f"{name} quotas", partial(_get_quotas, name, types)) for name in _QUOTAS}
    return {
        "region": region or source.cloud.compute.get_endpoint_data().region_name,
        "zones": zones,
        "hosts": _size_hosts(flavors, len(zones)),
        "flavors": flavors,
        "images": source.read("images", _list_images),
        "networks": copied,
        "routers": source.read("routers", partial(networks.list_routers, networks=copied)),
        "security_groups": source.read("security groups", networks.list_security_groups),
        "keypairs": source.read("key pairs", _list_keypairs),
        "volume_types": types,
        "projects": [prune({"name": source.project_name, "quotas": prune(quotas)})],
    }


def _size_hosts(flavors: list[Entry], zones: int) -> list[Entry]:
    """Return hosts, which a member cannot see, that each fit two servers of any flavor."""
    defaults = {option.name: option.default for option in simulated.OPTS}
    host: Entry = {"name": "compute", "count": _HOSTS_PER_ZONE * max(zones, 1)}
    for key, option in (("vcpus", "vcpus"), ("ram", "memory_mb"), ("disk", "local_gb")):
        sizes = (
            one.get(key, 0) + (one.get("ephemeral", 0) + one.get("swap", 0) // 1024) * (key == "disk")
            for one in flavors
        )
        if (needed := 2 * max(sizes, default=0) + 1024 * (key == "ram")) > defaults[option]:
            host[key] = needed
    return [host]


def _list_flavors(source: Source) -> list[Entry]:
    flavors: dict[str, Entry] = {}
    version = maximum_supported_microversion(source.cloud.compute, "2.61")  # the first with extra specs
    for one in source.list_all("compute", "/flavors/detail", "flavors", version):  # with a member's private ones
        if one["name"].lower() in flavors:
            source.omit("", "flavor", {"id": f"{one['id']} (another one has its name)"})
            continue
        sizes = {name: int(one.get(shown) or 0) for name, shown in _FLAVOR_SIZES.items()}
        flavors[one["name"].lower()] = {"name": one["name"], "id": one["id"], **prune(sizes), "disk": sizes["disk"]}
        if not one.get("os-flavor-access:is_public", True):
            source.omit("the privacy", "flavor", one)
        for name in sorted(one.get("extra_specs") or ()):
            source.omit(f"the extra spec {name}", "flavor", one)
        handled = (*_FLAVOR_SIZES.values(), "os-flavor-access:is_public", "extra_specs")
        source.omit_others("flavor", one, (*handled, "rxtx_factor" if one.get("rxtx_factor") == 1 else ""))
    return sort_by_name(flavors.values())


def _list_zones(source: Source) -> list[str]:
    zones = source.get("compute", "/os-availability-zone")["availabilityZoneInfo"]
    for zone in zones:
        if not zone["zoneState"]["available"]:
            source.omit("", "unavailable zone", {"id": zone["zoneName"]})
    return sorted(zone["zoneName"] for zone in zones if zone["zoneState"]["available"])


def _list_keypairs(source: Source) -> list[Entry]:
    version = maximum_supported_microversion(source.cloud.compute, "2.2")  # with types, and without pages
    pairs = (one["keypair"] for one in source.get("compute", "/os-keypairs", version)["keypairs"])
    return sort_by_name(
        prune({"name": one["name"], "type": one.get("type") == "x509" and "x509", "public_key": one["public_key"]})
        for one in pairs
    )


def _list_images(source: Source) -> list[Entry]:
    entries = []
    for one in source.list_all("image", "/images", "images"):
        if one["status"] == "active":
            entries.append(_describe_image(source, one))
        else:
            source.omit("", "inactive image", one)
    return sort_by_name(entries)


def _describe_image(source: Source, image: Entry) -> Entry:
    entry, is_raw = source.identify("image", image), image["disk_format"] == "raw"
    is_listed = source.owns(image) or image["visibility"] == "public"  # or else the copy would hide it from demo
    values = {
        "project": source.owns(image) and source.project_name,
        "visibility": is_listed and image["visibility"] != "public" and image["visibility"],
        "disk_format": is_raw and "raw",
        "virtual_size": not is_raw and min(-(-(image.get("virtual_size") or 0) // _MIB), cloud_file.MAX_IMAGE_SIZE),
        **{name: image.get(name) for name in ("protected", "min_disk", "min_ram")},
        "tags": sorted(image.get("tags") or ()),
        "properties": prune({name: image.get(name) for name in _IMAGE_PROPERTIES}),
    }
    handled = {
        "visibility": is_listed,
        "disk_format": image["disk_format"] in ("raw", "qcow2"),
        "container_format": image["container_format"] == "bare",
        "virtual_size": not is_raw and values["virtual_size"] < cloud_file.MAX_IMAGE_SIZE,
    }
    exact = ("owner", "protected", "min_disk", "min_ram", "tags", *_IMAGE_PROPERTIES, *_IMAGE_DATA)
    source.omit_others("image", image, (*exact, *prune(handled)))
    return entry | prune(values)


def _list_volume_types(source: Source) -> list[Entry]:
    entries = []
    for one in source.list_all("block_storage", "/types", "volume_types"):
        specs = one.get("extra_specs") or {}
        entries.append(
            prune({"name": one["name"], "extra_specs": prune({key: specs.get(key) for key in _VOLUME_SPECS})})
        )
        for name in sorted(specs.keys() - set(_VOLUME_SPECS)):
            source.omit(f"the extra spec {name}", "volume type", one)
        if not one.get("is_public", True):
            source.omit("the privacy", "volume type", one)
        source.omit_others("volume type", one, ("extra_specs", "is_public", "os-volume-type-access:is_public"))
    default = source.read("default volume type", lambda _: source.get("block_storage", "/types/default"))
    if default and default["volume_type"]["name"] != "__DEFAULT__":
        source.omit("the role as default", "volume type", default["volume_type"])
    return sort_by_name(entries)


def _get_quotas(service: str, volume_types: list[Entry], source: Source) -> Entry:
    proxy, path, key = _QUOTA_PATHS[service]
    version = maximum_supported_microversion(source.cloud.compute, "2.57") if service == "compute" else None
    shown = source.get(proxy, f"{path}/{source.project_id}", version)[key]  # 2.57 omits the obsolete ones
    limits = {_QUOTA_ALIASES.get(name, name): max(limit, -1) for name, limit in shown.items() if isinstance(limit, int)}
    copied = {name: limits[name] for name in _QUOTAS[service] if name in limits}
    by_type = {f"{kind}_{one['name']}" for one in volume_types for kind in ("volumes", "snapshots", "gigabytes")}
    for name in sorted(limits.keys() - copied.keys()):
        if limits[name] >= 0 and name in by_type:
            copied[name] = limits[name]
        elif limits[name] >= 0:
            source.omit("", f"{service} quota", {"id": name})
    return copied
