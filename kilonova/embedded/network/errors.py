"""Errors of the network service. Their names are Neutron's: clients get the class name as the error's type.

Clients also match the messages of some conflicts, which therefore have Neutron's words.
"""

from __future__ import annotations

from kilonova.core.errors import Conflict, Forbidden, Invalid, KilonovaError, NotFound


class HTTPBadRequest(Invalid):
    code = "bad_request"


class HTTPNotFound(NotFound):
    code, message = "not_served", "{path} is not served by the embedded network service: {why}."


class InvalidInput(Invalid):
    code, message = "invalid_input", "Invalid input for operation: {reason}."


class PolicyNotAuthorized(Forbidden):
    code, message = "policy_not_authorized", "You are not allowed to do this: {action}. Ask an administrator."


class NetworkNotFound(NotFound):
    code, message = "network_not_found", "Network {id} could not be found."


class SubnetNotFound(NotFound):
    code, message = "subnet_not_found", "Subnet {id} could not be found."


class PortNotFound(NotFound):
    code, message = "port_not_found", "Port {id} could not be found."


class TagNotFound(NotFound):
    code, message = "network_tag_not_found", "Tag {tag} could not be found."


class PortBindingNotFound(NotFound):
    code, message = "port_binding_not_found", "Port {port} has no binding on host {host}."


class PortBindingAlreadyExists(Conflict):
    code, message = "port_binding_exists", "Port {port} already has a binding on host {host}."


class PortBindingAlreadyActive(Conflict):
    code, message = "port_binding_active", "The binding of port {port} on host {host} is already active."


class PortBindingError(KilonovaError):
    status, code, message = 500, "port_binding_error", "Port {port} cannot be bound on host {host}: {reason}."


class PortBound(Conflict):
    code, message = "port_bound", "The MAC address of port {id} cannot change while it is bound to a host."


class RbacPolicyNotFound(NotFound):
    code, message = "rbac_policy_not_found", "RBAC policy {id} could not be found."


class RbacPolicyInUse(Conflict):
    code, message = "rbac_policy_in_use", "Other projects depend on this policy for their access to {id}."


class DuplicateRbacPolicy(Conflict):
    code, message = "rbac_policy_exists", "An RBAC policy with these values exists already."


class RouterNotFound(NotFound):
    code, message = "router_not_found", "Router {id} could not be found."


class FloatingIPNotFound(NotFound):
    code, message = "floating_ip_not_found", "Floating IP {id} could not be found."


class SecurityGroupNotFound(NotFound):
    code, message = "security_group_not_found", "Security group {id} does not exist."


class SecurityGroupRuleNotFound(NotFound):
    code, message = "security_group_rule_not_found", "Security group rule {id} does not exist."


class QosPolicyNotFound(NotFound):
    code, message = "qos_policy_not_found", "QoS policy {id} could not be found."


class QosRuleNotFound(NotFound):
    code, message = "qos_rule_not_found", "QoS rule {id} could not be found."


class ExtensionNotFound(NotFound):
    code, message = "extension_not_found", "Extension with alias {id} does not exist."


class NetworkInUse(Conflict):
    code, message = "network_in_use", "Network {id}: There are one or more ports still in use on the network."


class ExternalNetworkInUse(Conflict):
    code, message = "external_network_in_use", "Network {id} has gateways of routers; it must stay external."


class SubnetInUse(Conflict):
    code, message = "subnet_in_use", "Subnet {id}: One or more ports have an IP allocation from this subnet."


class ServicePortInUse(Conflict):
    code, message = "port_in_use", "Port {id} belongs to {owner} and cannot be deleted directly."


class MacAddressInUse(Conflict):
    code, message = "mac_address_in_use", "MAC address {mac} is already in use on network {network}."


class IpAddressAlreadyAllocated(Conflict):
    code, message = "ip_address_in_use", "IP address {ip} already allocated in subnet {subnet}"


class IpAddressGenerationFailure(Conflict):
    code, message = "no_more_addresses", "No more IP addresses available on network {network}."


class InvalidIpForNetwork(Invalid):
    code, message = "invalid_ip_for_network", "IP address {ip} is not in any subnet of network {network}."


class InvalidIpForSubnet(Invalid):
    code, message = "invalid_ip_for_subnet", "IP address {ip} is not usable in subnet {subnet}."


class InvalidAllocationPool(Invalid):
    code, message = (
        "invalid_allocation_pool",
        "The allocation pool {start}-{end} must ascend, in the IP version of {cidr}.",
    )


class GatewayConflictWithAllocationPools(Conflict):
    code, message = "gateway_in_pool", "The gateway {ip} lies inside an allocation pool of the subnet."


class DNSNameServersExhausted(Invalid):
    code, message = "too_many_nameservers", "A subnet may have {quota} DNS name servers at most."


class HostRoutesExhausted(Invalid):
    code, message = "too_many_host_routes", "A subnet may have {quota} host routes at most."


class AllowedAddressPairExhausted(Invalid):
    code, message = "too_many_address_pairs", "A port may have {quota} allowed address pairs at most."


class PortSecurityPortHasSecurityGroup(Conflict):
    code, message = "port_has_groups", "A port without port security cannot have security groups."


class PortSecurityAndIPRequiredForSecurityGroups(Invalid):
    code, message = "groups_need_security", "Security groups need port security."


class AddressPairAndPortSecurityRequired(Conflict):
    code, message = "pairs_need_security", "Allowed address pairs need port security."


class SecurityGroupInUse(Conflict):
    code, message = "security_group_in_use", "Security Group {id} in use."


class SecurityGroupCannotRemoveDefault(Conflict):
    code, message = "default_group_stays", "The default security group cannot be removed."


class SecurityGroupDefaultAlreadyExists(Conflict):
    code, message = "default_group_exists", "Default security group already exists."


class SecurityGroupRuleExists(Conflict):
    code, message = "rule_exists", "Security group rule already exists. Rule id is {id}."


class RouterInUse(Conflict):
    code, message = "router_in_use", "Router {id} still has ports"


class RouterInterfaceNotFound(NotFound):
    code, message = "interface_not_found", "Router {id} has no interface {what}."


class RouterInterfaceInUseByFloatingIP(Conflict):
    code, message = "interface_in_use", "A floating IP needs the interface of router {id} on subnet {subnet}."


class RouterInterfaceInUseByRoute(Conflict):
    code, message = "interface_has_route", "A route needs the interface of router {id} on subnet {subnet}."


class RouterExternalGatewayInUseByFloatingIp(Conflict):
    code, message = "gateway_in_use", "A floating IP needs the gateway of router {id}."


class PortInUse(Conflict):
    code, message = "port_has_device", "Port {id} is used by {device} already."


class ExternalGatewayForFloatingIPNotFound(NotFound):
    code, message = (
        "no_gateway",
        "Subnet {subnet} has no router to external network {network}, so port {port} cannot get a floating IP.",
    )


class FloatingIPPortAlreadyAssociated(Conflict):
    code, message = "already_associated", "Fixed IP {ip} of port {port} has a floating IP already."


class QosPolicyInUse(Conflict):
    code, message = "qos_policy_in_use", "QoS policy {id} is used by {what} {user}."


class QosGuaranteeReserved(Conflict):
    code, message = (
        "qos_guarantee_reserved",
        "The host of server {server} has reserved what a QoS policy guarantees to port {port}: detach the port first.",
    )


class QoSPolicyDefaultAlreadyExists(Conflict):
    code, message = "default_qos_policy_exists", "Project {project} has a default QoS policy already."


class QoSRulesConflict(Conflict):
    code, message = "qos_rule_exists", "QoS policy {policy} has a {type} rule for this direction already: {id}."


class QoSRuleParameterConflict(Conflict):
    code, message = "qos_rules_contradict", "QoS policy {policy} cannot {reason}."


class OverQuota(Conflict):
    code, message = (
        "over_quota",
        "Quota exceeded for resources: ['{resource}']. The limit is {limit} (PUT /v2.0/quotas/<project> raises it).",
    )


class AutoAllocationFailure(Conflict):
    code, message = "auto_allocation_failure", "No topology can be made: {reason}."


class RevisionNumberConstraintFailed(Conflict):
    status, code, message = 412, "revision_mismatch", "Constrained to {expected}, but current revision is {current}"


class AvailabilityZoneNotFound(NotFound):
    code, message = "network_zone_not_found", "AvailabilityZone {zone} could not be found."


class AddressScopeNotFound(NotFound):
    code, message = "address_scope_not_found", "Address scope {id} could not be found."


class AddressScopeInUse(Conflict):
    code, message = "address_scope_in_use", "Address scope {id} still has subnet pools."


class AddressScopeUpdateError(Invalid):
    code, message = "address_scope_stays_shared", "Address scope {id} is shared, and cannot be unshared."


class AddressScopePrefixConflict(Conflict):
    code, message = "address_scope_overlap", "The prefixes overlap with those of another pool in address scope {id}."


class SubnetPoolNotFound(NotFound):
    code, message = "subnet_pool_not_found", "Subnet pool {id} could not be found."


class SubnetPoolDeleteError(Invalid):
    code, message = "subnet_pool_in_use", "Subnet pool {id} still has subnets."


class IllegalSubnetPoolPrefixBounds(Invalid):
    code = "subnet_pool_bounds"
    message = "The minimum, default and maximum prefix length ({min}, {default}, {max}) must ascend, up to {limit}."


class IllegalSubnetPoolPrefixUpdate(Invalid):
    code, message = "subnet_pool_prefixes", "The prefixes of the subnet pool cannot be changed: {reason}."


class SubnetPoolQuotaExceeded(Conflict):
    code = "subnet_pool_quota"
    message = "A project may allocate at most {quota} × /{unit} from subnet pool {id} (default_quota)."


class SubnetAllocationError(Conflict):
    code, message = "subnet_pool_exhausted", "Subnet pool {id} has no free range {range}."


class NetworkSubnetPoolAffinityError(Invalid):
    code = "subnet_pool_affinity"
    message = "Subnets hosted on the same network must be allocated from the same subnet pool."


class NetworkAddressScopeAffinityError(Invalid):
    code = "address_scope_affinity"
    message = "The subnets of a network must be in one address scope for each IP version."


class AddressGroupNotFound(NotFound):
    code, message = "address_group_not_found", "Address group {id} could not be found."


class AddressGroupInUse(Conflict):
    code, message = "address_group_in_use", "Security group rules still refer to address group {id}."


class AddressesAlreadyExist(Invalid):
    code, message = "addresses_exist", "Address group {id} has {addresses} already."


class AddressesNotFound(NotFound):
    code, message = "addresses_not_found", "Address group {id} does not have {addresses}."


class BadRequest(Invalid):
    code = "request_contradicts_state"


class FlatNetworkInUse(Conflict):
    code = "flat_network_in_use"
    message = "The physical network {physical_network} has a flat network already."


class VlanIdInUse(Conflict):
    code = "vlan_in_use"
    message = "The VLAN {segmentation_id} on physical network {physical_network} is in use."


class TunnelIdInUse(Conflict):
    code = "tunnel_in_use"
    message = "The tunnel ID {segmentation_id} is in use."


class SegmentsContainDuplicateEntry(Invalid):
    code = "segment_repeated"
    message = "The request has the same segment twice."


class SegmentsSetInConjunctionWithProviders(Invalid):
    code = "segments_and_provider"
    message = "Give segments or provider attributes, not both."


class InvalidSharedSetting(Conflict):
    code = "network_stays_shared"
    message = "Other projects use network {id}; it must stay shared."


class DefaultExternalNetworkExists(Conflict):
    code = "default_external_exists"
    message = "Network {id} is the default external network already."


class NetworkMTUSubnetConflict(Conflict):
    code = "mtu_too_small"
    message = "Network {id} needs an MTU of at least {mtu} for an IPv{version} subnet."


class OutOfBoundsAllocationPool(Invalid):
    code = "pool_outside_subnet"
    message = "The allocation pool {start}-{end} is not within the hosts of {cidr}."


class OverlappingAllocationPools(Conflict):
    code = "pools_overlap"
    message = "The allocation pools of {cidr} overlap."


class GatewayIpInUse(Conflict):
    code = "gateway_ip_in_use"
    message = "The gateway {ip} cannot change while a router's port {port} has it."


class IpAddressGenerationFailureNoMatchingSubnet(Conflict):
    code = "no_subnet_for_owner"
    message = "No subnet of network {network} is for the device owner '{owner}'."


class AllocationOnAutoAddressSubnet(Invalid):
    code = "address_is_automatic"
    message = "{ip} cannot be chosen: subnet {subnet} derives addresses from MAC addresses."


class UnsupportedPortDeviceOwner(Conflict):
    code = "mac_of_service_port"
    message = "The MAC address of a port of {owner} cannot change."


class DuplicateAddressPairInRequest(Invalid):
    code = "address_pair_repeated"
    message = "The request has the same allowed address pair twice."


class SecurityGroupConflict(Conflict):
    code = "stateful_and_stateless"
    message = "A port cannot have both stateful and stateless security groups."


class SecurityGroupCannotUpdateDefault(Conflict):
    code = "default_group_name_stays"
    message = "The default security group cannot be renamed."


class DuplicateSecurityGroupRuleInPost(Conflict):
    code = "rule_repeated"
    message = "The request has the same security group rule twice."


class SecurityGroupNotSingleGroupRules(Invalid):
    code = "rules_of_several_groups"
    message = "The rules of one request must be for one security group."


class SecurityGroupMultipleRemoteEntites(Invalid):
    code = "several_remotes"
    message = "Give one of remote_ip_prefix, remote_group_id and remote_address_group_id."


class SecurityGroupRuleParameterConflict(Invalid):
    code = "prefix_of_other_family"
    message = "Conflicting value ethertype {ethertype} for CIDR {cidr}"


class SecurityGroupEthertypeConflictWithProtocol(Invalid):
    code = "protocol_of_ipv6"
    message = "Invalid ethertype IPv4 for protocol {protocol}."


class SecurityGroupProtocolRequiredWithPorts(Invalid):
    code = "ports_need_protocol"
    message = "Set protocol to tcp, udp or another with ports, or leave out the port range."


class SecurityGroupInvalidProtocolForPort(Invalid):
    code = "protocol_has_no_ports"
    message = "Set protocol to tcp, udp or another with ports: {protocol} has none."


class SecurityGroupInvalidIcmpValue(Invalid):
    code = "icmp_value"
    message = "Invalid value for ICMP {part}: it goes from 0 to 255."


class SecurityGroupMissingIcmpType(Invalid):
    code = "icmp_type_missing"
    message = "The rule has an ICMP code, but ICMP type (port-range-min) is missing."


class SecurityGroupInvalidPortValue(Invalid):
    code = "invalid_port"
    message = "Invalid value for port {port}: ports go from 1 to 65535."


class SecurityGroupInvalidPortRange(Invalid):
    code = "port_range"
    message = "Both ports are needed, and port_range_min must be <= port_range_max."


class RouterInterfaceNotFoundForSubnet(NotFound):
    code = "no_interface_on_subnet"
    message = "Router {id} has no interface on subnet {subnet}."


class SubnetMismatchForPort(Invalid):
    code = "port_not_on_subnet"
    message = "Port {port} has no address in subnet {subnet}."


class InvalidRoutes(Invalid):
    code = "invalid_next_hop"
    message = "The next hop {nexthop} must be another address on a subnet of the router."


class TenantQuotaNotFound(NotFound):
    code = "no_own_quota"
    message = "Quota for project {project} could not be found."
