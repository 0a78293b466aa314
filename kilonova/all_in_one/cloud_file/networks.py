"""The networks of a cloud file. They are written in one transaction, and not through the API, which chooses ids."""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from kilonova.all_in_one.cloud_file.requests import blame
from kilonova.conf.cloud_file import CloudFile, Network, Subnet
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import routers, tables
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, NetworkContext
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.routers import ROUTER
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.connection import Connection


class _RollBack(Exception):
    pass


def apply(api: NetworkContext, file: CloudFile, projects: dict[str, str]) -> None:
    """Create or update the networks with their subnets and routers. projects: ids by lower-case name."""
    caller = Caller(api, projects["admin"], INTERNAL_ROLES, service=True)
    crud.commit(caller, lambda c: _Writer(c, caller, file, projects).write())
    api.changed.set()


def check(api: NetworkContext, file: CloudFile, projects: dict[str, str]) -> None:
    """Raise the error that `apply` would raise, without changing anything. The file's projects need not exist."""
    planned = {project.name.lower(): f"new-{index}" for index, project in enumerate(file.declared.projects)} | projects
    caller = Caller(api, projects["admin"], INTERNAL_ROLES, service=True)
    with suppress(_RollBack), api.database.write() as c:
        _Writer(c, caller, file, planned).write()
        raise _RollBack


@dataclass(frozen=True)
class _Writer:
    c: Connection
    caller: Caller
    file: CloudFile
    projects: dict[str, str]

    def write(self) -> None:
        rows = []
        for network in self.file.declared.networks:
            with blame(self.file, network):
                rows.append(self._ensure_network(network))
        subnets = defaultdict(list)
        for network, row in zip(self.file.declared.networks, rows, strict=True):
            for subnet in network.subnets:
                with blame(self.file, subnet):
                    subnets[row["id"]].append(self._ensure_subnet(network, row, subnet))
        for network, row in zip(self.file.declared.networks, rows, strict=True):
            if network.gateway:
                with blame(self.file, network, "gateway"):
                    self._ensure_router(network, row, subnets[row["id"]])

    def _ensure_network(self, network: Network) -> Row:
        project = network.project or ("admin" if network.external else self.file.project)
        if project.lower() not in self.projects:
            raise self.file.fail(network, f"the project {project} is not declared", "project")
        owner = self.projects[project.lower()]
        declared_ids = {one.id for one in self.file.declared.networks}
        found = (tables.networks.find(self.c, {"id": network.id}) if network.id else []) or [
            row
            for row in tables.networks.find(self.c, {"name": network.name, "project_id": owner})
            if row["id"] not in declared_ids
        ]
        wanted: Row = {"name": network.name, "router:external": network.external, "shared": network.shared}
        wanted |= {"mtu": network.mtu} if network.mtu else {}
        is_default = network.external and not tables.networks.any(self.c, {"is_default": True})
        first = {"project_id": owner} | ({"is_default": True} if is_default else {})
        return self._ensure(NETWORK, network, found, wanted, first, {"project_id": owner})

    def _ensure_subnet(self, network: Network, parent: Row, subnet: Subnet) -> Row:
        cidr = ipaddress.ip_network(subnet.cidr)
        fixed = {"network_id": parent["id"], "cidr": str(cidr)}
        name = subnet.name or f"{network.name[:248]}-subnet"
        ranges = {str(ipaddress.ip_network(one.cidr)) for one in network.subnets}
        named = tables.subnets.find(self.c, {"network_id": parent["id"], "name": name})
        found = tables.subnets.find(self.c, {"id": subnet.id}) if subnet.id else []
        found = found or tables.subnets.find(self.c, fixed) or [row for row in named if row["cidr"] not in ranges]
        wanted = {
            "name": name,
            "dns_nameservers": list(subnet.dns_nameservers),
            "enable_dhcp": not network.external if subnet.enable_dhcp is None else subnet.enable_dhcp,
            **({"gateway_ip": subnet.gateway_ip} if subnet.gateway_ip else {}),
        }
        first = fixed | {"project_id": parent["project_id"], "ip_version": cidr.version}
        return self._ensure(SUBNET, subnet, found, wanted, first, fixed)

    def _ensure(self, resource: Resource, entry: Any, found: list[Row], wanted: Row, first: Row, fixed: Row) -> Row:
        """Create a resource with the attributes `wanted` and `first`, or update the one that was found to `wanted`.

        fixed: the column values that an existing resource must have.
        """
        if not found:
            return crud.create_internal(self.c, self.caller, resource, wanted | first, key=entry.id)
        row = found[0]
        for name, value in (fixed | {"id": entry.id or row["id"]}).items():
            if row[name] != value:
                cause = f"the {resource.name} exists with the {name} {row[name]}: delete it, or use --fresh"
                raise self.file.fail(entry, cause, name)
        changes = {name: value for name, value in wanted.items() if row[resource.named[name].stored] != value}
        if changes:
            crud.update_internal(self.c, self.caller, resource, row["id"], changes)
        return row

    def _ensure_router(self, network: Network, row: Row, subnets: list[Row]) -> None:
        external = tables.networks.find(self.c, {"external": True})
        targets = [one["id"] for one in external if network.gateway in (one["name"], one["id"])]
        if len(targets) != 1:
            cause = f"{'several external networks have' if targets else 'no external network has'} the name"
            raise self.file.fail(network, f"{cause} {network.gateway}", "gateway")
        caller = replace(self.caller, project_id=row["project_id"])
        own = {"name": f"{network.name[:248]}-router", "project_id": row["project_id"]}
        gateway = {"external_gateway_info": {"network_id": targets[0]}}
        router = next(iter(tables.routers.find(self.c, own)), None)
        router = router or crud.create_internal(self.c, caller, ROUTER, own | gateway)
        if (router["external_gateway_info"] or {}).get("network_id") != targets[0]:
            crud.update_internal(self.c, caller, ROUTER, router["id"], gateway)
        interfaces = routers.list_interfaces(self.c, router["id"])
        connected = {fixed["subnet_id"] for port in interfaces for fixed in port["fixed_ips"]}
        for subnet in subnets:
            if subnet["id"] not in connected:
                routers.connect_subnet(self.c, caller, router, subnet["id"])
