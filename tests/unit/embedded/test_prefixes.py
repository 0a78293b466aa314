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
