"""A test helper that creates QoS policies with a minimum bandwidth rule."""

from __future__ import annotations

from tests.support.compute_client import ComputeClient
from tests.support.waiting import wait_until

NET, PLACEMENT = "/networking/v2.0", "/placement"


def create_bandwidth_policy(admin: ComputeClient, rate: int) -> str:
    """Create a shared QoS policy that guarantees `rate` kbit/s and return its ID."""
    made = admin.ok("POST", "/qos/policies", {"policy": {"name": "q", "shared": True}}, service=NET)["policy"]["id"]
    rule = {"minimum_bandwidth_rule": {"min_kbps": rate}}
    admin.ok("POST", f"/qos/policies/{made}/minimum_bandwidth_rules", rule, service=NET)
    offered = "/resource_providers?name=sim-0004:Open%20vSwitch%20agent:data"  # of the last host that no test removes
    wait_until(lambda: admin.get(offered, service=PLACEMENT)["resource_providers"])
    return str(made)
