"""Creates networks, subnets and ports in a twin's network service, from what Nova has cached about Neutron."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address, ip_network

from kilonova.compute.servers.network.port_ownership import SERVER_PROFILE_KEY
from kilonova.core import json
from kilonova.core.errors import KilonovaError
from kilonova.embedded.network import ports
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, NetworkContext
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.topology import AUTO_CIDR
from kilonova.embedded.resource.crud import build_row, create_internal
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.engine import Database
from kilonova.takeover.problems import CONVERSION_ERRORS
from kilonova.takeover.rows import Row
from kilonova.takeover.snapshot import Snapshot


class NetworkWriter:
    """Fills the database of the embedded network service. All networks are shared, because Nova cannot tell."""

    def __init__(self, database: Database) -> None:
        self._database, self._api = database, NetworkContext(database, lambda events: None, AUTO_CIDR)
        self._networks: dict[str, Row] = {}
        self._subnets: dict[str, dict[str, Row | None]] = {}  # by network and CIDR; None if it was refused

    def add_networks(self, cell: Snapshot) -> None:
        """Create the networks and subnets that the servers of a cell use."""
        for page in cell.iter_pages("instance_info_caches"):
            for row in page:
                with suppress(*CONVERSION_ERRORS):  # the import names the server
                    for vif in json.loads(row["network_info"] or "[]"):
                        self._add_network(vif["network"])

    def add_ports(self, instance: Row) -> None:
        """Create the ports of a server, and put the ids of their subnets into its interfaces."""
        for vif in instance["network_info"]:
            vif["profile"].pop("allocation", None)  # without the port's request, a move cannot renew it
            subnets = [row for row in self._subnets.get(vif["network"]["id"], {}).values() if row]
            for fixed in vif["fixed_ips"]:
                address = ip_address(fixed["address"])
                fixed["subnet_id"] = next((row["id"] for row in subnets if address in ip_network(row["cidr"])), "")
            addresses = [{"ip_address": row["address"]} for row in vif["fixed_ips"] if row["subnet_id"]]
            # An outdated cache can name an address that another port has by now.
            if not self._add_port(instance, vif, mac_address=vif["mac"], fixed_ips=addresses):
                self._add_port(instance, vif, mac_address=None, fixed_ips=[])

    def _add_network(self, cached: Row) -> None:
        key, facts = cached["id"], cached["meta"]
        project = facts.get("tenant_id") or "unknown"
        if key not in self._networks:
            plain = {"name": cached["label"] or "", "shared": True}
            details = {"mtu": facts["mtu"]} if facts.get("mtu") else {}
            if physical := facts.get("physical_network"):
                details |= {"provider:network_type": "vlan", "provider:physical_network": physical}
            network = self._create(NETWORK, project, plain | details, key) or self._create(NETWORK, project, plain, key)
            if network is None:
                return
            self._networks[key], self._subnets[key] = network, {}
        for subnet in cached["subnets"]:
            if (cidr := subnet["cidr"]) and cidr not in self._subnets[key]:
                gateway = (subnet.get("gateway") or {}).get("address")
                body = {"network_id": key, "cidr": cidr, "ip_version": ip_network(cidr).version}
                row = self._create(SUBNET, project, body | {"gateway_ip": gateway})
                self._subnets[key][cidr] = row or self._create(SUBNET, project, body | {"gateway_ip": None})

    def _create(self, resource: Resource, project: str, body: Row, key: str | None = None) -> Row | None:
        """Create a resource, or return None if the service refuses it."""
        caller = Caller(self._api, project, INTERNAL_ROLES, service=True)
        with suppress(KilonovaError), self._database.write() as connection:
            return create_internal(connection, caller, resource, body, key=key)
        return None

    def _add_port(self, instance: Row, vif: Row, **addresses: object) -> bool:
        """Create a port, and return whether the service has accepted it."""
        if (network := self._networks.get(vif["network"]["id"])) is None:
            return False
        values = {
            "project_id": instance["project_id"],
            "network_id": network["id"],
            "device_id": instance["uuid"],
            "device_owner": f"compute:{instance['availability_zone'] or 'nova'}",
            "security_groups": [],
            "port_security_enabled": True,
            "binding_host_id": instance["host"] or "",
            "binding_vnic_type": vif["vnic_type"],
            "binding_profile": vif["profile"] | ({SERVER_PROFILE_KEY: instance["uuid"]} if vif["ours"] else {}),
        }
        with suppress(KilonovaError), self._database.write() as connection:
            ports.add(connection, network, build_row(ports.PORT, values | addresses) | {"id": vif["id"]})
            return True
        return False
