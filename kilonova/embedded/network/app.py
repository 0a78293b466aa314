"""The WSGI application of the network service."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from functools import partial
from typing import Any

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound
from kilonova.embedded import error_formats
from kilonova.embedded.database_access import MarkerNotFound, Row, open_tables
from kilonova.embedded.external_events import AppWithEvents, Notifier, Outbox
from kilonova.embedded.network import (
    address_groups,
    availability_zones,
    bindings,
    errors,
    qos,
    quotas,
    router_interfaces,
    routers,
    security_groups,
    subnet_pools,
    tags,
    topology,
)
from kilonova.embedded.network.address_groups import ADDRESS_GROUP
from kilonova.embedded.network.api_conventions import INTERNAL_ROLES, POLICY, NetworkContext, Op, Request, parse_body
from kilonova.embedded.network.floating_ips import FLOATING_IP
from kilonova.embedded.network.networks import NETWORK, SUBNET
from kilonova.embedded.network.plugged_ports import list_recent_plug_events
from kilonova.embedded.network.ports import PORT
from kilonova.embedded.network.qos import QOS_POLICY
from kilonova.embedded.network.rbac import RBAC_POLICY
from kilonova.embedded.network.routers import ROUTER
from kilonova.embedded.network.security_groups import GROUP, RULE
from kilonova.embedded.network.subnet_pools import ADDRESS_SCOPE, SUBNET_POOL
from kilonova.embedded.network.tables import METADATA
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import Handler, Resource, get_caller
from kilonova.embedded.resource.unimplemented import UnimplementedApi, build_empty_list_ops, build_rejected_create_ops
from kilonova.http.app import App, HttpService
from kilonova.http.fields import Any_, Field, Obj, Query
from kilonova.sql.engine import Database

RESOURCES: tuple[Resource, ...] = (
    NETWORK, SUBNET, PORT, ROUTER, FLOATING_IP, GROUP, RULE, QOS_POLICY, RBAC_POLICY, SUBNET_POOL, ADDRESS_SCOPE,
    ADDRESS_GROUP,
)  # fmt: skip

# alias: name. Implemented extensions only: clients and test suites choose their features by this list.
EXTENSIONS: dict[str, str] = {
    "address-group": "Address group",
    "address-scope": "Address scope",
    "allowed-address-pairs": "Allowed Address Pairs",
    "auto-allocated-topology": "Auto Allocated Topology Services",
    "availability_zone": "Availability Zone",
    "availability_zone_filter": "Availability Zone Filter Extension",
    "binding": "Port Binding",
    "binding-extended": "Port Bindings Extended",
    "default-subnetpools": "Default Subnetpools",
    "dns-domain-ports": "dns_domain for ports",
    "dns-integration": "DNS Integration",
    "ext-gw-mode": "Neutron L3 Configurable external gateway mode",
    "dvr": "Distributed Virtual Router",
    "external-net": "Neutron external network",
    "extra_dhcp_opt": "Neutron Extra DHCP options",
    "extraroute": "Neutron Extra Route",
    "extraroute-atomic": "Atomically add/remove extra routes",
    "filter-validation": "Filter parameters validation",
    "fip-port-details": "Floating IP Port Details Extension",
    "ip_allocation": "IP Allocation",
    "l3-ha": "HA Router extension",
    "multi-provider": "Multi Provider Network",
    "net-mtu": "Network MTU",
    "net-mtu-writable": "Network MTU (writable)",
    "network_availability_zone": "Network Availability Zone",
    "pagination": "Pagination support",
    "port-mac-address-regenerate": "Neutron Port MAC address regenerate",
    "port-resource-request": "Port Resource Request",
    "port-resource-request-groups": "Port Resource Request Groups",
    "port-security": "Port Security",
    "project-id": "project_id field enabled",
    "provider": "Provider Network",
    "qos": "Quality of Service",
    "qos-bw-limit-direction": "Direction for QoS bandwidth limit rule",
    "qos-bw-minimum-ingress": "Ingress direction for QoS minimum bandwidth rule",
    "qos-default": "QoS default policy",
    "qos-fip": "Floating IP QoS",
    "qos-gateway-ip": "Router gateway IP QoS",
    "qos-port-network-policy": "QoS Port Network Policy",
    "qos-pps-minimum": "QoS minimum packet rate rules",
    "qos-rule-type-details": "Details of QoS rule types",
    "quota-check-limit": "Quota engine limit check",
    "quota-check-limit-default": "Quota engine limit check by default",
    "quota_details": "Quota details management support",
    "quotas": "Quota management support",
    "rbac-address-group": "Add address_group type to RBAC",
    "rbac-address-scope": "Add address_scope type to RBAC",
    "rbac-policies": "RBAC Policies",
    "rbac-security-groups": "Add security_group type to network RBAC",
    "rbac-subnetpool": "Add subnetpool type to RBAC",
    "revision-if-match": "If-Match constraints based on revision_number",
    "router": "Neutron L3 Router",
    "router_availability_zone": "Router Availability Zone",
    "security-group": "security-group",
    "security-groups-normalized-cidr": "Normalized CIDR field for security group rules",
    "security-groups-remote-address-group": "Remote address group id field for security group rules",
    "security-groups-shared-filtering": "Security group filtering on the shared field",
    "sorting": "Sorting support",
    "standard-attr-description": "standard-attr-description",
    "standard-attr-revisions": "Resource revision numbers",
    "standard-attr-tag": "Tag support for resources with standard attribute",
    "standard-attr-timestamp": "Resource timestamps",
    "stateful-security-group": "Stateful security group",
    "subnet-dns-publish-fixed-ip": "Subnet DNS publish fixed IP",
    "subnet-external-network": "Subnet belongs to an external network",
    "subnet-service-types": "Subnet service types",
    "subnet_allocation": "Subnet Allocation",
    "subnetpool-prefix-ops": "Subnet Pool Prefix Operations",
    "tag-creation": "Tag creation extension",
    "vlan-transparent": "Vlantransparent",
}

_NO_AGENTS = "the network of simulated guests has no agents"
NOT_SERVED: tuple[UnimplementedApi, ...] = (
    UnimplementedApi("/v2.0/agents", _NO_AGENTS, "agents"),
    UnimplementedApi("/v2.0/routers/{id}/l3-agents", _NO_AGENTS, "agents", policy="get_l3-agents"),
    UnimplementedApi("/v2.0/networks/{id}/dhcp-agents", _NO_AGENTS, "agents", policy="get_dhcp-agents"),
    UnimplementedApi("/v2.0/trunks", "no trunk ports: the alias trunk is not listed", "trunks"),
    UnimplementedApi("/v2.0/segments", "segments are given with their network"),
    UnimplementedApi("/v2.0/network-ip-availabilities", "use is seen by listing ports"),
    UnimplementedApi("/v2.0/service-providers", "there is one implementation of everything", "service_providers"),
    UnimplementedApi("/v2.0/flavors", "there is one implementation of everything", "flavors"),
    UnimplementedApi("/v2.0/service_profiles", "there is one implementation of everything", "service_profiles"),
    UnimplementedApi(
        "/v2.0/metering, /v2.0/vpn, /v2.0/bgp-speakers, /v2.0/fwaas, /v2.0/log", "outside what compute uses",
    ),
    UnimplementedApi("/v2.0/floatingips/{id}/port_forwardings", "a floating IP leads to one address as a whole",
           "port_forwardings", target=handlers.build_show_handler(FLOATING_IP)),
    UnimplementedApi("/v2.0/default-security-group-rules", "the default group begins with Neutron's four rules"),
)  # fmt: skip
"""Unimplemented parts of Neutron's API. Some list requests return an empty list; all others return 404."""


# -- the operations of each resource -----------------------------------------------------------------------------


def _with_default_group(handler: Handler) -> Handler:
    """Wrap a list handler so that it first creates the project's default security group if it is missing."""

    def wrapper(req: Request) -> Any:
        project_ids = [*req.query.get("project_id", ()), *req.query.get("tenant_id", ())]
        security_groups.ensure_default(get_caller(req), project_ids[0] if len(project_ids) == 1 else None)
        return handler(req)

    return wrapper


def _build_create_handler(resource: Resource) -> Handler:
    """Return the POST handler of a resource; a bulk request (`{"networks": […]}`) is atomic."""
    create_one = handlers.build_create_handler(resource)

    def handler(req: Request) -> Any:
        bodies = req.body.get(resource.plural)
        if bodies and isinstance(bodies, list):
            bodies = [body.get(resource.name, body) if isinstance(body, dict) else body for body in bodies]
            rows = crud.create(get_caller(req), resource, bodies)
            return {resource.plural: resource.view.render_list(rows, req, "create")}
        if resource.name not in req.body:
            raise errors.HTTPBadRequest(f"The body must have the key '{resource.name}'.")
        return create_one(req)

    return handler


def _build_list_handler(resource: Resource) -> Handler:
    list_page = handlers.build_list_handler(resource)

    def handler(req: Request) -> Any:
        try:
            return list_page(req)
        except MarkerNotFound as error:
            raise resource.missing(id=req.query["marker"][0]) from error

    return handler


def _build_update_handler(resource: Resource) -> Handler:
    update = handlers.build_update_handler(resource)

    def handler(req: Request) -> Any:
        try:
            return update(req)
        except NotFound:  # an invalid body takes precedence
            parse_body(resource, replace(get_caller(req), roles=INTERNAL_ROLES), req.body[resource.name], "update")
            raise

    return handler


def _build_delete_handler(resource: Resource) -> Handler:
    delete = handlers.build_delete_handler(resource)

    def handler(req: Request) -> Any:
        if req.environ.get("CONTENT_LENGTH", "").strip("0"):
            raise errors.HTTPBadRequest("A DELETE request must have no body.")
        return delete(req)

    return handler


_QUERY = Query(open=True)
_OPEN = Obj(open=True)


def _build_ops(resource: Resource) -> tuple[Op, ...]:
    path, listing = _get_path(resource), _build_list_handler(resource)
    item_path, update_body = path + "/{id}", Obj(Field(resource.name, Any_, required=True), open=True)
    rows = (
        Op("GET", path, _with_default_group(listing) if resource in (GROUP, RULE) else listing, query=_QUERY),
        Op("POST", path, _build_create_handler(resource), body=_OPEN, ok=201, errors=(409,)),
        Op("GET", item_path, handlers.build_show_handler(resource), query=_QUERY),
        Op(
            "PUT",
            item_path,
            _build_update_handler(resource),
            body=update_body,
            errors=(409, 412, 500) if resource is PORT else (409, 412),
        ),
        Op("DELETE", item_path, _build_delete_handler(resource), ok=204, errors=(409, 412)),
    )
    return tuple(op for op in rows if op.method != "PUT" or resource is not RULE)


def _get_path(resource: Resource) -> str:
    return "/v2.0/" + ("qos/" if resource is QOS_POLICY else "") + resource.plural.replace("_", "-")


# -- everything else -----------------------------------------------------------------------------------------------


def _list_versions(req: Request) -> dict[str, Any]:
    links = [{"rel": "self", "href": f"{req.base_url}/v2.0/"}]
    return {"versions": [{"id": "v2.0", "status": "CURRENT", "links": links}]}


def _list_resources(req: Request) -> dict[str, Any]:
    return {"resources": [_render_resource(req, resource) for resource in RESOURCES]}


def _render_resource(req: Request, resource: Resource) -> Row:
    links = [{"rel": "self", "href": req.base_url + _get_path(resource)}]
    return {"name": resource.name, "collection": resource.plural, "links": links}


def _render_extension(alias: str) -> dict[str, Any]:
    return {
        "alias": alias,
        "name": EXTENSIONS[alias],
        "description": EXTENSIONS[alias],
        "links": [],
        "updated": "2015-01-01T00:00:00-00:00",
    }


def _show_extension(req: Request) -> dict[str, Any]:
    if req.path["alias"] not in EXTENSIONS:
        raise errors.ExtensionNotFound(id=req.path["alias"])
    return {"extension": _render_extension(req.path["alias"])}


def _get_or_create_topology(req: Request) -> dict[str, Any]:
    caller, project = get_caller(req), req.path["project"]
    if "dry-run" in handlers.parse_fields(req):
        topology.check_can_allocate(caller, project)
        network_id = "dry-run=pass"
    else:
        network_id = topology.allocate(caller, project)
    return {"auto_allocated_topology": {"id": network_id, "tenant_id": project, "project_id": project}}


_QUOTA = Obj(Field("quota", Obj(open=True), required=True))
OPS: tuple[Op, ...] = (
    *(Op("GET", path, _list_versions, auth=False) for path in ("", "/")),
    *(Op("GET", path, _list_resources) for path in ("/v2.0", "/v2.0/")),
    Op("GET", "/v2.0/extensions", lambda req: {"extensions": [_render_extension(alias) for alias in EXTENSIONS]}),
    Op("GET", "/v2.0/extensions/{alias}", _show_extension),
    *(op for resource in RESOURCES for op in _build_ops(resource)),
    *(op for one in RESOURCES if "tags" in one.named for op in tags.build_ops(one, _get_path(one) + "/{id}")),
    *tags.build_ops(QOS_POLICY, "/v2.0/policies/{id}"),  # Neutron's path; programs for Kilonova 0.1 use the other
    *qos.OPS,
    *bindings.OPS,
    *routers.OPS,
    *router_interfaces.OPS,
    *subnet_pools.OPS,
    *address_groups.OPS,
    *availability_zones.OPS,
    Op("GET", "/v2.0/quotas", lambda req: {"quotas": quotas.list_custom(get_caller(req))}),
    Op("GET", "/v2.0/quotas/{project}", lambda req: {"quota": quotas.get_limits(get_caller(req), req.path["project"])}),
    Op("GET", "/v2.0/quotas/{project}/default",
       lambda req: {"quota": quotas.get_defaults(get_caller(req), req.path["project"])}),
    *(Op("GET", "/v2.0/quotas/{project}/" + last,
         lambda req: {"quota": quotas.get_details(get_caller(req), req.path["project"])})
      for last in ("details", "details.json")),
    Op("PUT", "/v2.0/quotas/{project}",
       lambda req: {"quota": quotas.update_limits(get_caller(req), req.path["project"], req.body["quota"])},
       body=_QUOTA, errors=(409,)),
    Op("DELETE", "/v2.0/quotas/{project}", lambda req: quotas.reset(get_caller(req), req.path["project"]), ok=204),
    Op("GET", "/v2.0/auto-allocated-topology/{project}", _get_or_create_topology, query=_QUERY, errors=(409,)),
    Op("DELETE", "/v2.0/auto-allocated-topology/{project}",
       lambda req: topology.deallocate(get_caller(req), req.path["project"]), ok=204, errors=(409,)),
    *build_empty_list_ops(NOT_SERVED),
)  # fmt: skip
REFUSED = build_rejected_create_ops(NOT_SERVED, errors.HTTPNotFound)


# -- the application -----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class NetworkApp(AppWithEvents):
    """The network service's WSGI application, which also wakes the data plane after each write request."""

    api: NetworkContext

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        response = self.app(environ, start_response)
        if self.api.has_dataplane and environ["REQUEST_METHOD"] != "GET":
            self.api.changed.set()
        return response


def make_app(
    database: Database,
    *,
    notifier: Notifier,
    auto_cidr: str = topology.AUTO_CIDR,
    auth_uri: str = "",
    guaranteed: Callable[[], None] = lambda: None,
    has_dataplane: bool = False,
    list_compute_zones: Callable[[], Collection[str]] = tuple,
) -> NetworkApp:
    """Create the network service's tables, correct its quota usage, and return its WSGI application.

    notifier: sends port events to compute, once the service is started.
    guaranteed: a callback for when a QoS guarantee or a physical network is added.
    has_dataplane: True if the guests are real VMs, whose traffic a data plane carries.
    list_compute_zones: returns the names of compute's availability zones, which networks and routers have too.
    """
    open_tables(database, METADATA, "network")
    quotas.LIMITS.correct_usage(database)
    outbox = Outbox(notifier)
    api = NetworkContext(database, outbox.put, auto_cidr, guaranteed, has_dataplane, list_compute_zones)
    service = HttpService("network", (*OPS, *REFUSED), api, error_formats.NETWORK, policy=POLICY, auth_uri=auth_uri)
    return NetworkApp(App(service), outbox, partial(list_recent_plug_events, database), api)
