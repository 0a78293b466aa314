"""Topologies that the service creates: the networks of a new cloud, and auto-allocated topologies of projects."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.database_access import Row, open_tables, transact
from kilonova.embedded.network import errors
from kilonova.embedded.network import routers as router_rules
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, NetworkContext, require_writer
from kilonova.embedded.network.networks import NETWORK, SUBNET, delete_network
from kilonova.embedded.network.router_interfaces import connect_subnets
from kilonova.embedded.network.routers import ROUTER
from kilonova.embedded.network.security_groups import get_or_create_default
from kilonova.embedded.network.tables import METADATA, milestones, networks, ports, routers, topologies
from kilonova.embedded.resource.crud import create_internal
from kilonova.embedded.resource.definition import Caller
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_BOOTSTRAP_MILESTONE = "bootstrap"
AUTO_CIDR = "10.20.30.0/24"
"""The CIDR of every auto-allocated subnet. They may overlap, because each topology has its own router."""


def bootstrap(
    database: Database,
    *,
    admin_project: str,
    demo_project: str,
    private_cidr: str = "10.0.0.0/24",
    public_cidr: str = "172.24.4.0/24",
) -> None:
    """Create the default networks of a new cloud. This happens once; deleted networks are not recreated.

    `public` is external. `private` belongs to the demo project and is shared, so servers of any project get it when
    they request no network. `router1` connects the two. Both projects get their default security group.
    """
    open_tables(database, METADATA, "network")
    api = NetworkContext(database, lambda events: None, AUTO_CIDR)
    caller = Caller(api, admin_project, INTERNAL_ROLES, service=True)

    def work(c: Connection) -> None:
        if milestones.get(c, _BOOTSTRAP_MILESTONE) is not None:
            return
        milestones.insert(c, {"name": _BOOTSTRAP_MILESTONE})
        public_body = {"name": "public", "router:external": True, "is_default": True, "port_security_enabled": False}
        public = create_internal(c, caller, NETWORK, public_body)
        _create_subnet(c, caller, public, "public-subnet", public_cidr, enable_dhcp=False)
        private = create_internal(c, caller, NETWORK, {"name": "private", "shared": True, "project_id": demo_project})
        subnet = _create_subnet(c, caller, private, "private-subnet", private_cidr)
        _create_router(c, caller, "router1", demo_project, public, subnet)
        for project in (admin_project, demo_project):
            get_or_create_default(c, project)

    transact(database, work)


def _create_subnet(c: Connection, caller: Caller, network: Row, name: str, cidr: str, **more: Any) -> Row:
    body = {"name": name, "network_id": network["id"], "project_id": network["project_id"], "cidr": cidr}
    return create_internal(c, caller, SUBNET, body | {"ip_version": 4} | more)


def _create_router(c: Connection, caller: Caller, name: str, project: str, public: Row, subnet: Row) -> Row:
    body = {"name": name, "project_id": project, "external_gateway_info": {"network_id": public["id"]}}
    router = create_internal(c, caller, ROUTER, body)
    connect_subnets(c, caller, router, [subnet["id"]])
    return router


# -- automatic topologies ------------------------------------------------------------------------------------------


def _get_default_external(c: Connection) -> Row:
    candidates = networks.find(c, {"external": True, "is_default": True})
    if not candidates:
        raise errors.AutoAllocationFailure(reason="no external network is the default one (is_default)")
    return candidates[0]


def _check_access(caller: Caller, project: str) -> None:
    if not caller.privileged and project != caller.project_id:
        raise errors.PolicyNotAuthorized(action="using the topology of another project")


def check_can_allocate(caller: Caller, project: str) -> None:
    """Raise AutoAllocationFailure unless a topology could be auto-allocated for the project (a dry run)."""
    _check_access(caller, project)
    with caller.api.database.read() as c:
        _get_default_external(c)


def allocate(caller: Caller, project: str) -> str:
    """Return the network id of the project's auto-allocated topology, creating the topology if necessary.

    Raises AutoAllocationFailure or PolicyNotAuthorized.
    """
    _check_access(caller, project)
    service_caller = Caller(caller.api, project, INTERNAL_ROLES, service=True)

    def work(c: Connection) -> str:
        row = topologies.get(c, project)
        if row is not None:
            return str(row["network_id"])
        require_writer(caller, NETWORK)
        public = _get_default_external(c)
        network = create_internal(c, service_caller, NETWORK, {"name": "auto_allocated_network"})
        subnet = _create_subnet(c, service_caller, network, "auto_allocated_subnet_v4", caller.api.auto_cidr)
        router = _create_router(c, service_caller, "auto_allocated_router", project, public, subnet)
        topologies.insert(c, {"project_id": project, "network_id": network["id"], "router_id": router["id"]})
        return str(network["id"])

    return transact(caller.api.database, work)


def deallocate(caller: Caller, project: str) -> None:
    """Delete the project's auto-allocated topology, if it has one. Raises NetworkInUse, PolicyNotAuthorized."""
    _check_access(caller, project)
    require_writer(caller, NETWORK)

    def work(c: Connection) -> None:
        row = topologies.get(c, project)
        if row is None:
            return
        service_caller = Caller(caller.api, project, INTERNAL_ROLES, service=True)
        router = routers.get(c, row["router_id"]) if row["router_id"] else None
        topologies.delete(c, project)
        if router is not None:
            for port in router_rules.list_interfaces(c, router["id"]):
                ports.remove(c, port)
            router_rules.delete_router(c, service_caller, router)
        network = networks.get(c, row["network_id"])
        if network is not None:
            delete_network(c, service_caller, network)

    transact(caller.api.database, work)
