"""Client for Neutron (v2.0): networks, ports, security groups and floating IPs.

Request and response bodies are Neutron's own dictionaries without the outer key.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Protocol, Self

from kilonova.clients import pagination
from kilonova.clients.rest import (
    Doc,
    Errors,
    QuotaExceeded,
    RemoteNotFound,
    Response,
    RestClient,
    format_query,
    parse_error,
    quote_segment,
)
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound

_EXTENSIONS_CACHE_S = 600.0
_DEFAULT_GROUP, _MAX_DEFAULT_GROUPS = "default", 50_000
_FILTER_BYTES = 3500
"""The longest query for the values of one filter. uWSGI refuses a request line of 4 KiB, most proxies one of 8 KiB."""


class NetworkNotFound(NotFound):
    code, message = "network_not_found", "Network {network} could not be found."


class PortNotFound(NotFound):
    code, message = "port_not_found", "Port {port} could not be found."


class PortInUse(Conflict):
    code, message = "port_in_use", "Port {port} is still in use."


class BindingRefused(Conflict):
    code, message = "binding_refused", "Port {port} cannot be bound to host {host}: {reason}"


class SecurityGroupNotFound(NotFound):
    code, message = "security_group_not_found", "A security group could not be found: {reason}"


class FloatingIpNotFound(NotFound):
    code, message = "floating_ip_not_found", "Floating IP {floatingip} could not be found."


class FixedIpInUse(Conflict):
    code, message = "fixed_ip_in_use", "A fixed IP address is already in use on network {network}: {reason}"


class MacInUse(Conflict):
    code, message = "mac_in_use", "The MAC address is already in use on network {network}: {reason}"


class NoMoreFixedIps(Conflict):
    code, message = "no_more_fixed_ips", "No fixed IP addresses are available on network {network}."


class InvalidFixedIp(Invalid):
    code, message = "invalid_fixed_ip", "The fixed IP address does not belong to network {network}: {reason}"


class PortQuotaExceeded(QuotaExceeded):
    code, message = "port_over_quota", "The port quota of the network service is exceeded: {reason}"


class AutoAllocationFailed(Invalid):
    code, message = "auto_allocation_failed", "A network could not be allocated automatically: {reason}"


class Network(Protocol):
    """The calls that Compute makes to Neutron. List methods return all pages.

    A filter's value may be a list of any length; a resource must match one of its items.
    """

    def as_user(self, ctx: Context | None) -> Self: ...

    def list_networks(
        self, project_id: str | None = None, ids: Iterable[str] | None = None, **filters: Any
    ) -> list[Doc]: ...

    def show_network(self, network: str) -> Doc: ...

    def list_subnets(self, **filters: Any) -> list[Doc]: ...

    def list_ports(self, **filters: Any) -> list[Doc]: ...

    def show_port(self, port: str) -> Doc: ...

    def create_port(self, body: Doc) -> Doc: ...

    def create_ports(self, bodies: list[Doc]) -> list[Doc]: ...

    def update_port(self, port: str, body: Doc) -> Doc: ...

    def delete_port(self, port: str) -> bool: ...

    def list_bindings(self, port: str) -> list[Doc]: ...

    def create_binding(self, port: str, host: str, *, vnic_type: str = "normal", profile: Doc | None = None) -> Doc: ...

    def activate_binding(self, port: str, host: str) -> None: ...

    def delete_binding(self, port: str, host: str) -> None: ...

    def list_security_groups(self, project_id: str | None = None, **filters: Any) -> list[Doc]: ...

    def get_security_group_names(self, ids: Iterable[str]) -> dict[str, str]: ...

    def create_security_group(self, body: Doc) -> Doc: ...

    def update_security_group(self, group: str, body: Doc) -> Doc: ...

    def delete_security_group(self, group: str) -> bool: ...

    def create_security_group_rule(self, body: Doc) -> Doc: ...

    def delete_security_group_rule(self, rule: str) -> bool: ...

    def list_floatingips(self, port_ids: Iterable[str] | None = None, **filters: Any) -> list[Doc]: ...

    def create_floatingip(self, body: Doc) -> Doc: ...

    def update_floatingip(self, floatingip: str, body: Doc) -> Doc: ...

    def delete_floatingip(self, floatingip: str) -> bool: ...

    def list_extensions(self) -> frozenset[str]: ...

    def get_quota_usage(self, project_id: str, resource: str) -> tuple[int, int]: ...

    def auto_allocate(self, project_id: str, *, dry_run: bool = False) -> str: ...


class HttpNetwork:
    """The network service over its REST API. The endpoint is the root of the service, without `/v2.0`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest
        self._extensions: tuple[float, frozenset[str]] = (float("-inf"), frozenset())
        self._default_groups: set[str] = set()

    def as_user(self, ctx: Context | None) -> Self:
        """Return a client that uses the user's own token, if the request context has one."""
        return type(self)(self._rest.as_user(ctx))

    def list_networks(
        self, project_id: str | None = None, ids: Iterable[str] | None = None, **filters: Any
    ) -> list[Doc]:
        """Return the matching networks. filters: Neutron's query parameters.

        project_id: only networks on which this project can boot servers, its own and shared ones.
        ids: only these networks.
        """
        chosen = filters if ids is None else {**filters, "id": sorted(set(ids))}
        if project_id is None:
            return self._list("networks", chosen)
        own = self._list("networks", {**chosen, "tenant_id": project_id, "shared": False})
        return own + self._list("networks", {**chosen, "shared": True})

    def show_network(self, network: str) -> Doc:
        """Return one network. Raises NetworkNotFound."""
        return self._show("network", network, {404: NetworkNotFound}, network=network)

    def list_subnets(self, **filters: Any) -> list[Doc]:
        """Return the matching subnets. filters: Neutron's query parameters, such as `network_id`."""
        return self._list("subnets", filters)

    def list_ports(self, **filters: Any) -> list[Doc]:
        """Return the matching ports. filters: Neutron's query parameters, such as `device_id`."""
        return self._list("ports", filters)

    def show_port(self, port: str) -> Doc:
        """Return one port. Raises PortNotFound."""
        return self._show("port", port, _PORT, port=port, network=None)

    def create_port(self, body: Doc) -> Doc:
        """Create a port.

        Raises NetworkNotFound, FixedIpInUse, MacInUse, NoMoreFixedIps, InvalidFixedIp, SecurityGroupNotFound and
        PortQuotaExceeded.
        """
        network = body.get("network_id")
        return self._create("port", body, _CREATE, network=network)

    def create_ports(self, bodies: list[Doc]) -> list[Doc]:
        """Create several ports in one call, all or none. Raises the errors of `create_port`."""
        network = bodies[0].get("network_id") if bodies else None
        result = self._rest.call("POST", "/v2.0/ports", json={"ports": bodies}, errors=_CREATE, network=network)
        return list(result["ports"])

    def update_port(self, port: str, body: Doc) -> Doc:
        """Change the given keys of a port. Raises PortNotFound, FixedIpInUse and MacInUse.

        `binding:host_id` must not name a host on which the port has an inactive binding: Neutron would retry that for
        minutes, and then fail.
        """
        return self._update("port", port, body, _PORT, port=port, network=None)

    def delete_port(self, port: str) -> bool:
        """Delete a port. Returns False if it does not exist. Raises PortInUse."""
        return self._delete("port", port, _PORT, port=port)

    def list_bindings(self, port: str) -> list[Doc]:
        """Return the bindings of a port, each with `host` and `status` (ACTIVE or INACTIVE). Raises PortNotFound."""
        return pagination.read_all(
            partial(self._rest.get, errors=_PORT, port=port), _build_bindings_path(port), "bindings"
        )

    def create_binding(self, port: str, host: str, *, vnic_type: str = "normal", profile: Doc | None = None) -> Doc:
        """Create a port binding on another host. The new binding is inactive if the port already has an active one.

        If the port already has a binding on that host, that binding is returned. The exception is an inactive binding
        that differs from the request or is no longer bound: it is replaced. Raises PortNotFound and BindingRefused.
        """
        requested = {"host": host, "vnic_type": vnic_type, "profile": profile or {}}
        create = partial(self._rest.request, "POST", _build_bindings_path(port), json={"binding": requested})
        response = create()
        if response.status == 409:
            existing: Doc = self._expect_binding(
                self._rest.request("GET", _build_bindings_path(port, host)), port, host
            )["binding"]
            if existing["status"] == "ACTIVE" or (
                existing["vif_type"] != "unbound" and existing | requested == existing
            ):
                return existing
            self.delete_binding(port, host)
            response = create()
        return dict(self._expect_binding(response, port, host)["binding"])

    def activate_binding(self, port: str, host: str) -> None:
        """Activate a port's binding on a host; the previously active binding becomes inactive. Idempotent.

        Raises PortNotFound, and BindingRefused, also if there is no such binding.
        """
        response = self._rest.request("PUT", _build_bindings_path(port, host, "activate"))
        if response.status != 409:
            self._expect_binding(response, port, host)

    def _expect_binding(self, response: Response, port: str, host: str) -> Any:
        if response.status == 500 and parse_error(response)[0] != "PortBindingError":
            self.show_port(port)  # Neutron responds with 500 for a port that does not exist
        return self._rest.expect(response, _BINDING, port=port, host=host)

    def delete_binding(self, port: str, host: str) -> None:
        """Delete the binding on a host, if the port and the binding exist."""
        response = self._rest.request("DELETE", _build_bindings_path(port, host))
        if response.status != 404:
            self._rest.expect(response, {})

    def list_security_groups(self, project_id: str | None = None, **filters: Any) -> list[Doc]:
        """Return the matching security groups with their rules.

        project_id: only this project's groups; Neutron creates its `default` group on first use.
        """
        return self._list("security-groups", filters if project_id is None else {**filters, "tenant_id": project_id})

    def get_security_group_names(self, ids: Iterable[str]) -> dict[str, str]:
        """Return the current names of the security groups that ports have, by id. An unknown group is left out.

        Neutron lets nobody rename a group `default`, so it is asked only once about each of those.
        """
        wanted = set(ids)
        names = dict.fromkeys(wanted & self._default_groups, _DEFAULT_GROUP)
        groups = self.list_security_groups(id=sorted(wanted - names.keys()), fields=["id", "name"])
        if len(self._default_groups) > _MAX_DEFAULT_GROUPS:
            self._default_groups = set()
        self._default_groups.update([group["id"] for group in groups if group["name"] == _DEFAULT_GROUP])
        return names | {group["id"]: group["name"] for group in groups}

    def create_security_group(self, body: Doc) -> Doc:
        """Create a security group. Raises QuotaExceeded."""
        return self._create("security-group", body, _LIMITED)

    def update_security_group(self, group: str, body: Doc) -> Doc:
        """Change the given keys of a security group. Raises SecurityGroupNotFound."""
        return self._update("security-group", group, body, _GROUP)

    def delete_security_group(self, group: str) -> bool:
        """Delete a security group. Returns False if it does not exist. Raises RemoteConflict if ports use it."""
        return self._delete("security-group", group, {})

    def create_security_group_rule(self, body: Doc) -> Doc:
        """Create a rule. Raises SecurityGroupNotFound, QuotaExceeded, and RemoteConflict if the group has the rule."""
        return self._create("security-group-rule", body, _GROUP)

    def delete_security_group_rule(self, rule: str) -> bool:
        """Delete a rule. Returns False if it does not exist."""
        return self._delete("security-group-rule", rule, {})

    def list_floatingips(self, port_ids: Iterable[str] | None = None, **filters: Any) -> list[Doc]:
        """Return the matching floating IPs; none if Neutron lacks the router extension.

        port_ids: only floating IPs associated with these ports.
        """
        chosen = filters if port_ids is None else {**filters, "port_id": sorted(set(port_ids))}
        try:
            return self._list("floatingips", chosen)
        except RemoteNotFound:
            if "router" in self.list_extensions():
                raise
            return []

    def create_floatingip(self, body: Doc) -> Doc:
        """Allocate a floating IP. Raises NoMoreFixedIps if its network has no free address, and QuotaExceeded."""
        return self._create("floatingip", body, _FLOATING, network=body["floating_network_id"])

    def update_floatingip(self, floatingip: str, body: Doc) -> Doc:
        """Change the given keys of a floating IP, such as `port_id`.

        Raises FloatingIpNotFound. Raises RemoteConflict if the fixed address already has a floating IP. Raises
        RemoteNotFound if no router connects the port with the floating IP's network.
        """
        errors: Errors = {(404, "FloatingIPNotFound"): FloatingIpNotFound}
        return self._update("floatingip", floatingip, body, errors, floatingip=floatingip)

    def delete_floatingip(self, floatingip: str) -> bool:
        """Release a floating IP. Returns False if it does not exist."""
        return self._delete("floatingip", floatingip, {})

    def list_extensions(self) -> frozenset[str]:
        """Return the aliases of Neutron's extensions, cached for ten minutes."""
        fetched_at, aliases = self._extensions
        if clock.monotonic() - fetched_at >= _EXTENSIONS_CACHE_S:
            aliases = frozenset(row["alias"] for row in self._list("extensions", {}))
            self._extensions = (clock.monotonic(), aliases)
        return aliases

    def get_quota_usage(self, project_id: str, resource: str) -> tuple[int, int]:
        """Return a project's Neutron quota limit and usage, including reservations, for a resource such as `port`."""
        row = self._rest.call("GET", f"/v2.0/quotas/{quote_segment(project_id)}/details.json")["quota"][resource]
        return int(row["limit"]), int(row["used"]) + int(row.get("reserved") or 0)

    def auto_allocate(self, project_id: str, *, dry_run: bool = False) -> str:
        """Return the id of the project's auto-allocated network, which is created on first use.

        dry_run: only check that auto-allocation is possible.
        """
        path = f"/v2.0/auto-allocated-topology/{quote_segment(project_id)}"
        errors = {400: AutoAllocationFailed, 404: AutoAllocationFailed, 409: AutoAllocationFailed}
        result = self._rest.call("GET", path + ("?fields=dry-run" if dry_run else ""), errors=errors)
        return str(result["auto_allocated_topology"]["id"])

    def _list(self, plural: str, filters: Doc) -> list[Doc]:
        path, key = f"/v2.0/{plural}", plural.replace("-", "_")
        return [row for part in _split_filters(filters) for row in pagination.read_all(self._rest.get, path, key, part)]

    def _show(self, noun: str, key: str, errors: Errors, **details: Any) -> Doc:
        result = self._rest.call("GET", f"/v2.0/{noun}s/{quote_segment(key)}", errors=errors, **details)
        return dict(result[noun])

    def _create(self, noun: str, body: Doc, errors: Errors, **details: Any) -> Doc:
        key = noun.replace("-", "_")
        return dict(self._rest.call("POST", f"/v2.0/{noun}s", json={key: body}, errors=errors, **details)[key])

    def _update(self, noun: str, resource_id: str, body: Doc, errors: Errors, **details: Any) -> Doc:
        key, path = noun.replace("-", "_"), f"/v2.0/{noun}s/{quote_segment(resource_id)}"
        return dict(self._rest.call("PUT", path, json={key: body}, errors=errors, **details)[key])

    def _delete(self, noun: str, resource_id: str, errors: Errors, **details: Any) -> bool:
        response = self._rest.request("DELETE", f"/v2.0/{noun}s/{quote_segment(resource_id)}")
        if response.status == 404:
            return False
        return self._rest.expect(response, errors, **details) is None


def _split_filters(filters: Doc) -> list[Doc]:
    """Split filters into several sets whose URLs are short enough and that together match the same resources.

    A filter with an empty list matches nothing.
    """
    parts = [filters]
    for name, values in filters.items():
        if isinstance(values, list) and name != "fields":
            parts = [part | {name: batch} for batch in _split_values(name, values) for part in parts]
    return parts


def _split_values(name: str, values: list[Any]) -> Iterator[list[Any]]:
    batch: list[Any] = []
    size = 0
    for value in dict.fromkeys(values):
        length = len(format_query({name: value}))
        if batch and size + length > _FILTER_BYTES:
            yield batch
            batch, size = [], 0
        batch.append(value)
        size += length
    if batch:
        yield batch


def _build_bindings_path(port: str, *more: str) -> str:
    return "/".join((f"/v2.0/ports/{quote_segment(port)}/bindings", *map(quote_segment, more)))


_ADDRESSES: Errors = {
    (409, "IpAddressInUse"): FixedIpInUse,
    (409, "IpAddressAlreadyAllocated"): FixedIpInUse,
    (409, "MacAddressInUse"): MacInUse,
    (409, "IpAddressGenerationFailure"): NoMoreFixedIps,
    (409, "OverQuota"): PortQuotaExceeded,
    (400, "InvalidIpForNetwork"): InvalidFixedIp,
    (400, "InvalidIpForSubnet"): InvalidFixedIp,
    (404, "SecurityGroupNotFound"): SecurityGroupNotFound,
}
_CREATE: Errors = {**_ADDRESSES, 404: NetworkNotFound}
_PORT: Errors = {**_ADDRESSES, 404: PortNotFound, (409, "PortInUse"): PortInUse}
_BINDING: Errors = {
    404: PortNotFound,
    (404, "PortBindingNotFound"): BindingRefused,
    (500, "PortBindingError"): BindingRefused,
}
_LIMITED: Errors = {(409, "OverQuota"): QuotaExceeded}
_GROUP: Errors = {**_LIMITED, 404: SecurityGroupNotFound}
_FLOATING: Errors = {**_LIMITED, (409, "IpAddressGenerationFailure"): NoMoreFixedIps}
