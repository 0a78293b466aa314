"""The format of a cloud file, which declares the hosts and the named resources of an all-in-one cloud.

This module finds the mistakes that concern the file alone. The services check the values, in a trial of the file.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from itertools import cycle
from pathlib import Path
from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from kilonova.conf.all_in_one import DEFAULT_REGION
from kilonova.core import text_files, yaml_structs
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.text_files import FileInvalid
from kilonova.core.yaml_structs import Located

MAX_HOSTS: Final = 10_000
MAX_IMAGE_SIZE: Final = 2**20  # MiB


def _text(pattern: str, words: str) -> Meta:
    return Meta(extra={"pattern": pattern, "words": words})


Name = Annotated[str, _text(r"\S(.{0,253}\S)?", "1 to 255 characters in one line, without spaces around them")]
Uuid = Annotated[str, _text(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "a UUID in lower case, with hyphens")]
HostName = Annotated[str, _text(r"[A-Za-z0-9]([A-Za-z0-9_.-]{0,198}[A-Za-z0-9])?", "a host name such as compute-1")]
Positive = Annotated[int, Meta(ge=1)]
Limit = Annotated[int, Meta(ge=-1)]
_MIB: Final = Meta(extra={"unit": "MiB"})
_GIB: Final = Meta(extra={"unit": "GiB"})


class Host(Located, kw_only=True, frozen=True):
    """A simulated hypervisor or, with `count`, several whose names end in -1, -2 and so on."""

    name: HostName
    count: Annotated[int, Meta(ge=1, le=MAX_HOSTS)] | None = None
    zone: Name | None = None
    vcpus: Annotated[int, Meta(ge=1, le=65536)] | None = None
    ram: Annotated[Positive, _MIB] | None = None
    disk: Annotated[Positive, _GIB] | None = None

    def list_names(self) -> list[str]:
        """Return the names of the hosts."""
        return [f"{self.name}-{number + 1}" for number in range(self.count)] if self.count else [self.name]


class Flavor(Located, kw_only=True, frozen=True):
    """A public flavor."""

    name: Name
    id: Name | None = None
    vcpus: Positive
    ram: Annotated[Positive, _MIB]
    disk: Annotated[int, _GIB]
    ephemeral: Annotated[int, _GIB] = 0
    swap: Annotated[int, _MIB] = 0
    description: str | None = None
    extra_specs: dict[str, str] = {}


class Image(Located, kw_only=True, frozen=True):
    """An image whose data is an empty disk."""

    name: Name
    id: Uuid | None = None
    disk_format: Literal["qcow2", "raw"] = "qcow2"
    virtual_size: Annotated[int, Meta(ge=1, le=MAX_IMAGE_SIZE), _MIB] | None = None
    project: Name | None = None
    visibility: Literal["public", "community", "shared", "private"] = "public"
    protected: bool | None = None
    min_disk: Annotated[int, _GIB] = 0
    min_ram: Annotated[int, _MIB] = 0
    tags: tuple[Name, ...] = ()
    properties: dict[str, str] = {}


class Route(Located, kw_only=True, frozen=True):
    """A static route."""

    destination: str
    nexthop: str


class AllocationPool(Located, kw_only=True, frozen=True):
    """A range of the addresses that ports get."""

    start: str
    end: str


Ipv6Mode = Literal["slaac", "dhcpv6-stateful", "dhcpv6-stateless"]


class NetworkResource(Located, kw_only=True, frozen=True):
    """The keys that all resources of the network service have. Here and in subclasses, None keeps a value."""

    id: Uuid | None = None
    description: str | None = None
    tags: tuple[Name, ...] | None = None


class Subnet(NetworkResource, kw_only=True, frozen=True):
    """A subnet. By default, it has DHCP unless its network is external."""

    cidr: Annotated[str, _text(r"[0-9a-fA-F.:]+/[0-9]+", "an address range such as 10.1.0.0/24")]
    name: Name | None = None
    gateway_ip: str | None = None
    no_gateway: bool = False
    dns_nameservers: tuple[str, ...] = ()
    enable_dhcp: bool | None = None
    allocation_pools: tuple[AllocationPool, ...] | None = None
    host_routes: tuple[Route, ...] | None = None
    ipv6_address_mode: Ipv6Mode | None = None
    ipv6_ra_mode: Ipv6Mode | None = None
    service_types: tuple[str, ...] | None = None
    dns_publish_fixed_ip: bool | None = None


class Network(NetworkResource, kw_only=True, frozen=True):
    """A network. gateway: the external network, by name or id, to which a router connects its subnets."""

    name: Name
    project: Name | None = None
    external: bool = False
    is_default: bool | None = None
    shared: bool = False
    mtu: Annotated[Positive, Meta(extra={"unit": "bytes"})] | None = None
    port_security_enabled: bool | None = None
    admin_state_up: bool | None = None
    vlan_transparent: bool | None = None
    dns_domain: str | None = None
    gateway: Name | None = None
    subnets: tuple[Subnet, ...] = ()


class Router(NetworkResource, kw_only=True, frozen=True):
    """A router. gateway, subnets: its external network and the subnets that it connects, by name or id."""

    name: Name
    project: Name | None = None
    admin_state_up: bool | None = None
    gateway: Name | None = None
    enable_snat: bool | None = None
    subnets: tuple[Name, ...] = ()
    routes: tuple[Route, ...] | None = None


class Rule(Located, kw_only=True, frozen=True):
    """A rule of a security group. ethertype: by default that of the prefix, or IPv4. remote_group: a name or id."""

    direction: Literal["ingress", "egress"] = "ingress"
    ethertype: Literal["IPv4", "IPv6"] | None = None
    protocol: str | None = None
    port_range_min: Annotated[int, Meta(le=65535)] | None = None
    port_range_max: Annotated[int, Meta(le=65535)] | None = None
    remote_ip_prefix: str | None = None
    remote_group: Name | None = None
    description: str | None = None


class SecurityGroup(NetworkResource, kw_only=True, frozen=True):
    """A security group. default_rules: it also has the rules with which the network service creates it."""

    name: Name
    project: Name | None = None
    shared: bool = False
    stateful: bool | None = None
    default_rules: bool = True
    rules: tuple[Rule, ...] = ()


class KeyPair(Located, kw_only=True, frozen=True):
    """A key pair of the user demo. Without public_key, nobody has its private key."""

    name: Name
    type: Literal["ssh", "x509"] = "ssh"
    public_key: str | None = None


class Quotas(Located, kw_only=True, frozen=True):
    """Limits by service, with the names of each service's API; -1 is unlimited."""

    compute: Annotated[dict[str, Limit], Meta(extra={"units": {"ram": "MiB"}})] = {}
    network: dict[str, Limit] = {}
    volume: Annotated[dict[str, Limit], Meta(extra={"units": {"gigabytes": "GiB"}})] = {}
    load_balancer: dict[str, Limit] = {}


class Project(Located, kw_only=True, frozen=True):
    """A project in which the user demo is a member."""

    name: Name
    description: str | None = None
    quotas: Quotas | None = None


class VolumeType(Located, kw_only=True, frozen=True):
    """A public volume type."""

    name: Name
    extra_specs: dict[str, str] = {}


class Declarations(Located, kw_only=True, frozen=True):
    """A whole cloud file.

    defaults: a new cloud also gets the usual flavors, images and networks.
    multiattach_type: it gets the volume type `multiattach`. Files of 0.2.0 rely on that even without `defaults`.
    """

    defaults: bool = True
    multiattach_type: bool = True
    region: Name = DEFAULT_REGION
    zones: tuple[Name, ...] = ()
    hosts: tuple[Host, ...] = ()
    flavors: tuple[Flavor, ...] = ()
    images: tuple[Image, ...] = ()
    networks: tuple[Network, ...] = ()
    routers: tuple[Router, ...] = ()
    security_groups: tuple[SecurityGroup, ...] = ()
    keypairs: tuple[KeyPair, ...] = ()
    volume_types: tuple[VolumeType, ...] = ()
    projects: tuple[Project, ...] = ()


class CloudFileInvalid(Invalid):
    code, message = "cloud_file_invalid", "{location}: {cause}"


@dataclass(frozen=True)
class CloudFile:
    """A parsed cloud file. name: its path as the user gave it, for messages."""

    name: str
    text: str
    declared: Declarations

    def fail(self, where: Located, cause: str, key: str = "") -> CloudFileInvalid:
        """Return the error for a mistake in a mapping of the file, or in the value of one of its keys."""
        return _convert(FileInvalid(self.name, where.get_line(key), cause))

    @cached_property
    def hosts(self) -> dict[str, Host]:
        """The entry of each declared host, by its name."""
        return {name: host for host in self.declared.hosts for name in host.list_names()}

    @property
    def project(self) -> str:
        """The project in which the user demo works: the first one of the file."""
        return self.declared.projects[0].name if self.declared.projects else "demo"

    def get_project_id(self, entry: Located, name: str, ids: Mapping[str, str]) -> str:
        """Return the id of an entry's project. ids: by lower-case name. Raises CloudFileInvalid."""
        if name.lower() not in ids:
            raise self.fail(entry, f"the project {name} is not declared", "project")
        return ids[name.lower()]

    @property
    def keeps_default_networks(self) -> bool:
        """Whether a new cloud gets the networks public and private, which belong together."""
        return self.declared.defaults and all(one.name not in ("public", "private") for one in self.declared.networks)

    def count_hosts(self, requested: int | None, default: int) -> int:
        """Return the number of hosts: as declared or requested, or else `default`, but at least one in each zone.

        Raises CloudFileInvalid if hosts are both declared and requested.
        """
        if self.hosts and requested:
            raise self.fail(self.declared, "the file declares the hosts, so their number cannot be given too", "hosts")
        return len(self.hosts) or requested or max(default, len(self.declared.zones))

    def build_options(self) -> dict[str, Any]:
        """Return the configuration options that the file determines."""
        options: dict[str, Any] = {}
        if self.hosts:
            options["simulated.named_hosts"] = [
                f"{name}:{host.vcpus or ''}:{host.ram or ''}:{host.disk or ''}" for name, host in self.hosts.items()
            ]
        networks = sorted(self.declared.networks, key=lambda network: not network.is_default)
        external = [network.name for network in networks if network.external]
        if external and not self.keeps_default_networks:
            options["neutron.default_floating_pool"] = external[0]
        return options

    def assign_zones(self, hosts: Iterable[str]) -> dict[str, str]:
        """Return the zone of each host that gets one. Hosts without their own take turns in `zones`.

        Raises CloudFileInvalid if a zone would have no host.
        """
        zones = {name: host.zone for name, host in self.hosts.items() if host.zone}
        turns = cycle(sorted(self.declared.zones, key=set(zones.values()).__contains__))
        zones |= dict(zip([host for host in hosts if host not in zones], turns, strict=False))
        used = set(zones.values())
        for zone in self.declared.zones:
            if zone not in used:
                raise self.fail(self.declared, f"the zone {zone} has no host, because there are too few", "zones")
        return zones


def read(path: str | Path) -> CloudFile:
    """Read and parse a cloud file. Raises CloudFileInvalid."""
    try:
        return parse(str(path), text_files.read_text(path))
    except FileInvalid as error:
        raise _convert(error) from None


def parse(name: str, text: str) -> CloudFile:
    """Parse the text of a cloud file. Raises CloudFileInvalid."""
    try:
        file = CloudFile(name, text, yaml_structs.parse(name, text, Declarations))
    except FileInvalid as error:
        raise _convert(error) from None
    for where, key, cause in _find_mistakes(file.declared):
        raise file.fail(where, cause, key)
    return file


def _convert(error: FileInvalid) -> CloudFileInvalid:
    return CloudFileInvalid(location=error.location, cause=error.cause)


Mistakes = Iterator[tuple[Located, str, str]]
"""The mapping, the key and the cause of each mistake."""


def _find_mistakes(cloud: Declarations) -> Mistakes:
    if sum(host.count or 1 for host in cloud.hosts) > MAX_HOSTS:
        yield cloud, "hosts", f"there may be at most {MAX_HOSTS} hosts"
    if len(zones := set(cloud.zones)) < len(cloud.zones):
        yield cloud, "zones", "a zone is named twice"
    yield from _find_duplicates(cloud)
    for host in cloud.hosts:
        if zones and host.zone and host.zone not in zones:
            yield host, "zone", f"the zone {host.zone} is not among the zones {', '.join(cloud.zones)}"
    for network in cloud.networks:
        yield from _check_network(network)
    for image in cloud.images:
        if image.virtual_size and image.disk_format != "qcow2":
            yield image, "virtual_size", "virtual_size is for the format qcow2"
    for pair in cloud.keypairs:
        if pair.type == "x509" and not pair.public_key:
            yield pair, "type", "a key pair of the type x509 needs its certificate as public_key"
    for router in cloud.routers:
        if router.enable_snat is not None and not router.gateway:
            yield router, "enable_snat", "enable_snat is for a router with a gateway"


def _find_duplicates(cloud: Declarations) -> Mistakes:
    yield from _find_repeated("host", ((name, host) for host in cloud.hosts for name in host.list_names()))
    named: dict[str, Any] = {"flavor": cloud.flavors, "project": cloud.projects, "volume type": cloud.volume_types}
    for kind, entries in (named | {"key pair": cloud.keypairs}).items():
        yield from _find_repeated(kind, ((entry.name, entry) for entry in entries))
    subnets = [subnet for network in cloud.networks for subnet in network.subnets]
    with_ids: dict[str, Any] = {"flavor": cloud.flavors, "image": cloud.images, "network": cloud.networks}
    owned: dict[str, Any] = {"router": cloud.routers, "security group": cloud.security_groups}
    for kind, entries in (with_ids | owned | {"subnet": subnets}).items():
        yield from _find_repeated(f"{kind} id", ((entry.id, entry) for entry in entries if entry.id), "id")
    for kind, entries in with_ids.items():
        unidentified = {entry.name for entry in entries if not entry.id}  # only ids can tell equal names apart
        yield from _find_repeated(kind, ((entry.name, entry) for entry in entries if entry.name in unidentified))
    first = cloud.projects[0].name if cloud.projects else "demo"
    for kind, entries in owned.items():
        labelled = [(f"{entry.name} of {entry.project or first}", entry) for entry in entries]
        unidentified = {label for label, entry in labelled if not entry.id}
        yield from _find_repeated(kind, (pair for pair in labelled if pair[0] in unidentified))


def _find_repeated(kind: str, entries: Iterable[tuple[str, Located]], key: str = "name") -> Mistakes:
    seen: dict[str, Located] = {}
    for name, entry in entries:
        if (first := seen.setdefault(name.lower(), entry)) is not entry:
            yield entry, key, f"the {kind} {name} is already declared in line {first.get_line(key)}"


def _check_network(network: Network) -> Mistakes:
    if network.gateway and (network.external or not network.subnets):
        yield network, "gateway", "only a network that has subnets and is not external can have a gateway"
    if network.is_default and not network.external:
        yield network, "is_default", "only an external network can be the default one"
    ranges = []
    for subnet in network.subnets:
        if subnet.no_gateway and subnet.gateway_ip:
            yield subnet, "no_gateway", "a subnet cannot have both gateway_ip and no_gateway"
        try:
            ranges.append((str(ipaddress.ip_network(subnet.cidr)), subnet))
        except ValueError:
            yield subnet, "cidr", "cidr must be an address range such as 10.1.0.0/24, without host bits"
    yield from _find_repeated("range", ranges, "cidr")
