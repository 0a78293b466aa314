"""Set operations on CIDRs agree with those on sets of addresses."""

from ipaddress import ip_network

from hypothesis import given
from hypothesis import strategies as st

from kilonova.embedded.network import subnet_pools

CIDRS = st.lists(
    st.builds(
        lambda host, length: str(ip_network(f"10.0.0.{host}/{length}", strict=False)),
        st.integers(0, 63),
        st.integers(26, 32),
    ),
    max_size=6,
)


def expand(cidrs):
    return {address for cidr in cidrs for address in ip_network(cidr)}


@given(CIDRS, CIDRS)
def test_subtraction_and_overlap_are_those_of_sets(first, second):
    assert expand(subnet_pools.subtract_prefixes(first, second)) == expand(first) - expand(second)
    assert subnet_pools.prefixes_overlap(first, second) == bool(expand(first) & expand(second))


@given(CIDRS, CIDRS, st.lists(st.integers(26, 32) | CIDRS.filter(bool).map(min), max_size=12))
def test_a_pool_allocates_as_if_it_read_its_subnets_each_time(prefixes, taken, requests):
    space = subnet_pools._Space({"prefixes": prefixes}, [{"project_id": "p", "cidr": cidr} for cidr in taken])
    for cidr in requests:
        free = subnet_pools.subtract_prefixes(prefixes, taken)
        if isinstance(length := cidr, int):
            fitting = [network for network in map(ip_network, free) if network.prefixlen <= length]
            smallest = max(fitting, key=lambda network: network.prefixlen, default=None)
            cidr = space.find(length)
            assert cidr == (smallest and f"{smallest[0]}/{length}")
        if cidr:
            is_free = expand([cidr]) <= expand(free)
            assert space.take("p", cidr) == is_free
            taken = taken + [cidr] * is_free
