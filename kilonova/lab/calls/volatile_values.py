"""Values that may differ between two runs of the same API calls: generated values and transitional states."""

from __future__ import annotations

import re
from typing import Any, Final

GENERATED: Final = re.compile(
    r"""
    (?P<ignored> \d{4}-\d\d-\d\d[T ]\d\d(?::|%3A)\d\d(?::|%3A)\d\d(?:\.\d+)? | req-[0-9a-f-]{36} | fault\ \d+
        | \?path=\S+ )  # of a console: it has the cloud's URL prefix
    | (?P<id> [0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12} | \b[0-9a-f]{32}\b | \br-[0-9a-z]{8}\b
        | (?:aggregates|faults|migrations)/\d+\b )
    | (?P<address> \b(?:\d{1,3}(?:\.\d{1,3}){3} | [0-9a-f]{2,4}(?::[0-9a-f]{0,4}){2,7}) (?![\w:/]) )
    """,
    re.VERBOSE,
)
"""Matches the values that a cloud generates. `address` matches IP and MAC addresses, but not CIDRs."""

VOLATILE_FIELDS: Final = frozenset({
    # the scheduler's choice among equal hosts
    "host", "hostId", "OS-EXT-SRV-ATTR:host", "OS-EXT-SRV-ATTR:hypervisor_hostname", "binding:host_id", "host_name",
    "source_compute", "source_node", "dest_compute", "dest_node", "dest_host",
    # counters and durations
    "OS-EXT-SRV-ATTR:instance_name", "revision_number", "progress", "hits", "uptime", "updated_at", "hours",
    "total_hours", "total_vcpus_usage", "total_memory_mb_usage", "total_local_gb_usage",
    # generated keys, console logs, and image data, which is not recorded
    "public_key", "fingerprint", "output", "checksum", "os_hash_value", "virtual_size",
    # names that are made from addresses
    "dns_assignment",
})  # fmt: skip
"""Fields of responses whose values are not compared."""
VOLATILE_REQUEST_FIELDS: Final = frozenset({"public_key"})
"""Fields of requests whose values are not compared, because clients generate key pairs."""
ADDED_FIELDS: Final = frozenset({
    "dns_domain", "dns_name", "ip_allocation", "kilonova_dns_name", "availability_zone_hints", "availability_zones",
    "vlan_transparent", "distributed", "ha", "dns_publish_fixed_ip", "segment_id", "port_details", "address_scope",
    "address_group",
})  # fmt: skip
"""Fields of responses that recordings of earlier releases lack. They are compared only if a recording has them."""
CORRECTED_VALUES: Final = {
    "OS-DCF:diskConfig": "MANUAL",
    "OS-EXT-SRV-ATTR:root_device_name": None,
    "security_groups": None,
}
"""Values that match any value in a recording of 0.1.0, which answered unlike Nova there. None: null or missing."""

_TRANSITIONAL_STATUSES: Final = frozenset({
    "BUILD", "saving", "creating", "downloading", "reserved", "attaching", "detaching", "extending", "deleting",
})  # fmt: skip


def mask_generated(text: str) -> str:
    """Replace the generated ids, addresses and timestamps in a text with placeholders."""
    return GENERATED.sub(lambda match: f"<{match.lastgroup}>", text)


def is_in_transition(value: Any) -> bool:
    """Return whether a JSON value is a server, volume or image with a running task or a transitional status."""
    if not isinstance(value, dict):
        return False
    return bool(value.get("OS-EXT-STS:task_state")) or str(value.get("status")) in _TRANSITIONAL_STATUSES


def contains_transition(value: Any) -> bool:
    """Return whether a JSON document contains a resource in a transitional state, at any depth."""
    inner = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return is_in_transition(value) or any(map(contains_transition, inner))
