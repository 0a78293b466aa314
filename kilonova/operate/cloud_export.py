"""Builds a cloud file (`conf.cloud_file`) from what a member can read in any OpenStack cloud.

Only listed attributes are copied. Descriptions, extra specs and most image properties are not: they can hold secrets,
or ask for hardware that simulated hosts lack.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from typing import Any, Final

import yaml
from keystoneauth1.exceptions import ClientException, EndpointNotFound
from openstack.connection import Connection
from openstack.exceptions import SDKException, ServiceDisabledException, raise_from_response

from kilonova.conf.groups import simulated
from kilonova.core.errors import Unavailable
from kilonova.core.escaping import to_printable

Entry = dict[str, Any]
_HEADING: Final = "# Written by `kilonova cloud-file`. Start a cloud with these names: kilonova up --cloud-file FILE\n"
_IMAGE_PROPERTIES: Final = ("architecture", "os_distro", "os_version", "os_type", "os_admin_user")
_QUOTAS: Final = {
    "compute": ("instances", "cores", "ram", "key_pairs", "metadata_items", "server_groups", "server_group_members"),
    "network": ("network", "subnet", "port", "router", "floatingip", "security_group", "security_group_rule"),
    "volume": ("volumes", "snapshots", "gigabytes", "per_volume_gigabytes"),
}
_HOSTS_PER_ZONE: Final = 4
_HIDDEN_RANGES: Final = ipaddress.ip_network("198.18.0.0/15")
"""Reserved for tests. An external network whose subnets a member cannot see gets a part."""


class CloudUnreadable(Unavailable):
    code, message = "cloud_unreadable", "The cloud's {what} cannot be read: {reason}."


def export(session: Any, region: str | None, interface: str) -> tuple[str, list[str]]:
    """Return the text of the cloud file, and a sentence for each part that is missing from it.

    session: of keystoneauth. Raises CloudUnreadable if the login fails, or a service fails other than by refusing.
    """
    reader = _Reader(Connection(session=session, region_name=region, interface=interface))
    access = reader.read("login", lambda: session.auth.get_access(session), required=True)
    if not access.project_id:
        raise CloudUnreadable(what="resources", reason="the credentials select no project")
    project = access.project_id
    flavors = reader.read("flavors", reader.list_flavors, required=True)
    zones = reader.read("availability zones", reader.list_zones) or []
    quotas = {name: reader.read(f"{name} quotas", lambda n=name: reader.get_quotas(n, project)) for name in _QUOTAS}
    document = {
        "defaults": False,
        "zones": zones,
        "hosts": _size_hosts(flavors, len(zones)),
        "flavors": flavors,
        "images": reader.read("images", reader.list_images),
        "networks": reader.read("networks", lambda: reader.list_networks(project)),
        "volume_types": reader.read("volume types", reader.list_volume_types),
        "projects": [_prune({"name": access.project_name, "quotas": _prune(quotas)})],
    }
    text = yaml.safe_dump({"defaults": False} | _prune(document), sort_keys=False, allow_unicode=True, width=120)
    return _HEADING + text, reader.warnings


def _prune(entry: Entry) -> Entry:
    return {name: value for name, value in entry.items() if value}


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


def _is_uuid(text: str) -> bool:
    return bool(re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", text))


def _identify(resource: Any) -> Entry:
    """Return a resource's name and id. One without a name is named by its id."""
    name = " ".join((resource.name or "").splitlines()).strip()
    return {"name": name or resource.id, "id": resource.id if _is_uuid(resource.id) else None}


def _by_name(entries: list[Entry]) -> list[Entry]:
    return sorted(map(_prune, entries), key=lambda entry: (entry["name"], entry.get("id", "")))


class _Reader:
    def __init__(self, cloud: Any) -> None:
        self._cloud = cloud
        self.warnings: list[str] = []

    def read(self, what: str, function: Callable[..., Any], *, required: bool = False) -> Any:
        """Return the function's result, or None with a warning if the cloud lacks the service or refuses."""
        try:
            return function()
        except (SDKException, ClientException) as error:
            reason = to_printable(" ".join(str(error).split())).rstrip(".")
            absent = isinstance(error, EndpointNotFound | ServiceDisabledException)
            if required or not (absent or getattr(error, "status_code", None) in (403, 404)):
                raise CloudUnreadable(what=what, reason=reason) from error
            self.warnings.append(f"The file has no {what}: {reason}.")
            return None

    def list_flavors(self) -> list[Entry]:
        flavors: dict[str, Entry] = {}
        for one in self._cloud.compute.flavors(is_public=True):  # a member also gets its private ones
            sizes = {name: int(one[name] or 0) for name in ("vcpus", "ram", "disk", "ephemeral", "swap")}
            if flavors.setdefault(one.name.lower(), entry := {"name": one.name, "id": one.id, **sizes}) is not entry:
                self.warnings.append(f"The file lacks the flavor {one.id}, because another one has its name.")
        return [one | {"disk": one.get("disk", 0)} for one in _by_name(list(flavors.values()))]

    def list_zones(self) -> list[str]:
        return sorted(zone.name for zone in self._cloud.compute.availability_zones() if zone.state["available"])

    def list_images(self) -> list[Entry]:
        return _by_name(
            [
                _identify(one)
                | {name: one[name] for name in ("min_disk", "min_ram")}
                | {"disk_format": "raw" if one.disk_format == "raw" else None, "tags": sorted(one.tags)}
                | {"properties": _prune({name: one[name] for name in _IMAGE_PROPERTIES})}
                for one in self._cloud.image.images(status="active")
            ]
        )

    def list_volume_types(self) -> list[Entry]:
        return _by_name([{"name": one.name} for one in self._cloud.block_storage.types()])

    def get_quotas(self, service: str, project: str) -> Entry:
        if service == "network":
            path, proxy, key = f"/quotas/{project}", self._cloud.network, "quota"
        else:
            proxy = self._cloud.compute if service == "compute" else self._cloud.block_storage
            path, key = f"/os-quota-sets/{project}", "quota_set"
        raise_from_response(response := proxy.get(path))
        limits = response.json()[key]
        return {name: max(limits[name], -1) for name in _QUOTAS[service] if isinstance(limits.get(name), int)}

    def list_networks(self, project: str) -> list[Entry]:
        api = self._cloud.network
        subnets, gateways = list(api.subnets()), self._find_gateways(project)
        networks = [
            one for one in api.networks() if one.is_router_external or one.is_shared or one.project_id == project
        ]
        external = {one.id for one in networks if one.is_router_external}
        hidden = _HIDDEN_RANGES.subnets(new_prefix=22)
        entries = []
        for one in sorted(networks, key=lambda network: network.id):
            own = sorted((subnet for subnet in subnets if subnet.network_id == one.id), key=lambda subnet: subnet.cidr)
            ranges = [_describe_subnet(subnet) for subnet in own]
            routed = one.id not in external and own and all(subnet.gateway_ip for subnet in own)
            entries.append(
                _identify(one)
                | {"external": one.is_router_external, "shared": one.is_shared, "mtu": one.mtu}
                | {"gateway": gateways.get(one.id) if routed and gateways.get(one.id) in external else None}
                | {"subnets": ranges or ([{"cidr": str(next(hidden))}] if one.id in external else [])}
            )
        return _by_name(entries)

    def _find_gateways(self, project: str) -> dict[str, str]:
        """Return, by network id, the external network to which a router of the project connects it."""
        api = self._cloud.network
        return {
            port.network_id: router.external_gateway_info["network_id"]
            for router in api.routers(project_id=project)
            if router.external_gateway_info
            for port in api.ports(device_id=router.id)
        }


def _describe_subnet(subnet: Any) -> Entry:
    values = {"cidr": subnet.cidr, **_identify(subnet), "gateway_ip": subnet.gateway_ip}
    return _prune(values | {"dns_nameservers": subnet.dns_nameservers}) | {"enable_dhcp": subnet.is_dhcp_enabled}
