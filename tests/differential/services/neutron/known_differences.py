"""The differences from Neutron that docs/compatibility/neutron.md lists, and how to recognize them."""

from tests.differential.services.definition import Known

_MISSING = "<missing>"
_BACK_END = "Values of the back end"
_ONLY_HERE = "Attributes that only Kilonova returns"
_NOT_SERVED = "Attributes of extensions that are not served"
_TYPE = "The `type` of an error"
_STRICTER = "Odd input that Neutron accepts"
_FILTERS = "Filters and sort keys that are not served"
_UNFILTERED = "Responses that differ from those of a GET"
_STATUS = "The status of ports and floating IPs"
_HIDDEN = "Resources of other projects"
# In the order of the page.
KNOWN = (
    Known("Requests for which Neutron returns 500", "", "status", "500", "[24].."),
    Known("A loopback range with DHCP", '"127.0.0.0/24"', "status", "400", "201"),
    Known(_BACK_END, "", r"body\.network\.mtu", "1442", "1500"),
    Known(_BACK_END, "", r"body\.network\.provider:network_type", "geneve", "local"),
    Known(_BACK_END, "", r"body\.network\.provider:segmentation_id", r"\d{1,4}", "None"),
    Known(_BACK_END, "^subnets.access: member POST .*service_types", "status", "400", "201"),
    Known(_BACK_END, "", r"body\.router\.ha", "True", "False"),
    Known(_BACK_END, "", r".*vif_details\.(bound_drivers.*|datapath_type|ovs_create_tap|ovs_hybrid_plug)"),
    Known(
        _NOT_SERVED,
        "",
        r".*\.(qinq|l2_adjacency|enable_default_route_(bfd|ecmp)|external_gateways|standard_attr_id)"
        r"|body\.(router\.enable_snat|quota\.trunk)|.*security_group_rules\.\*\.tags",
        embedded=_MISSING,
    ),
    Known(
        _ONLY_HERE,
        "",
        r"body\.(network\.is_default|router\.distributed|subnet\.dns_publish_fixed_ip|address_group\.shared|tenant_id|floatingip\.subnet_id"
        r"|quota\.address_(group|scope))",
        _MISSING,
    ),
    Known(_ONLY_HERE, "^ports.bindings: service", r"body\.port\.tags", _MISSING),
    Known(_ONLY_HERE, 'other POST /routers {"router": {"distributed"', "status", "400", "403"),
    Known(
        _TYPE,
        "",
        "body",
        "HTTPBadRequest|BadRequest|InvalidInput|InvalidCIDR|InvalidActionForType|AllowedAddressPairsMissingIP"
        "|AddrFormatError|SecurityGroupRuleInvalid(Protocol|EtherType)|InvalidSubnetServiceType"
        "|InvalidIpForNetwork|EmptySubnetPoolPrefixList|PrefixVersionMismatch|M..PrefixSubnetAllocationError"
        "|IllegalSubnetPoolIpVersionAssociationToAddressScope",
        "HTTPBadRequest|InvalidInput|BodyInvalid|MalformedJson|BadFilter",
    ),
    Known(_TYPE, "rule-types", "body", "NotAuthorized", "PolicyNotAuthorized"),
    Known(_TYPE, "", "body", "None|HTTPNotFound", "(Extension|SecurityGroupRule)NotFound"),
    Known(
        _STRICTER,
        r'"(project_id": ""|provider:segmentation_id": -1)|"tags": \[""\]|fixed_ips=nope',
        "status",
        "20.",
        "400",
    ),
    Known(_STRICTER, '"mac_address": "(0200.0000.000b|01:00:00:00:00:01)"', "status", "201", "400"),
    Known(_STRICTER, 'PUT /subnets/.*"allocation_pools": null', "status", "200", "400"),
    Known(_STRICTER, "dscp_marking_rules/<bandwidth_limit", "status", "200", "404"),
    Known(_HIDDEN, "other (... /networks/.*/tags|POST /(security-group-rules|subnets))", "status", "403", "404"),
    Known(_FILTERS, "&(normalized_cidr|belongs_to_default_sg)=", "status", "200", "400"),
    Known(_FILTERS, "sort_key=(availability_zone_hints|segment_id|flavor_id)", "status", "200", "400"),
    Known(_FILTERS, "&provider:segmentation_id=5005", "body.networks.ids"),
    Known(_UNFILTERED, "_extraroutes", r"body\.router\.(distributed|gw_port_id|ha|ha_vr_id)", embedded=_MISSING),
    Known(_UNFILTERED, "PUT /subnetpools/", r"body\.subnetpool\.(address_scope_id|default_quota)", _MISSING, "None"),
    Known(_UNFILTERED, "PUT /subnetpools/", r"body\.subnetpool\.\w+_prefixlen"),
    Known(_STATUS, "^ports.bindings", "body.port.status", "DOWN", "ACTIVE"),
    Known(_STATUS, "PUT /floatingips/", "body.floatingip.status"),
    Known("DNS names of floating IPs", "POST /floatingips .*dns_", "status|body.floatingip.dns_.*", "201|"),
    Known(
        "The rules that a new group starts with",
        "",
        r".*security_group_rules\.\*\.(description|belongs_to_default_sg)",
        "None",
    ),
    Known("An IPv6 address in upper case", '"FD00::5"', r".*\.ip_address", "FD00::5", "fd00::5"),
    Known("Ports for routing", 'member POST /ports .*"network:router_interface"', "status", "201|409", "403"),
    Known("Withdrawing `access_as_external`", "rbac_of_external_networks: member (DELETE|GET)", "status|.*external"),
)
