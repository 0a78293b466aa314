"""Sets up what the network client cannot create itself."""

from contextlib import ExitStack, contextmanager
from types import SimpleNamespace


def make(cloud, undo, ctx, noun, **values):
    """A resource that the client cannot create."""
    path = "/v2.0/" + {"rbac_policy": "rbac-policies"}.get(noun, f"{noun}s")
    rest = cloud.rest("neutron", ctx)
    made = rest.call("POST", path, json={noun: values})[noun]
    undo(rest.request, "DELETE", f"{path}/{made['id']}")
    return made["id"]


def make_subnet(cloud, undo, ctx, network, cidr):
    return make(cloud, undo, ctx, "subnet", network_id=network, cidr=cidr, ip_version=4, enable_dhcp=False)


@contextmanager
def networks(cloud):
    """Provide the test networks: own (the member's), shared and external (an admin's), foreign (another member's)."""
    with ExitStack() as stack:
        undo, made = stack.callback, SimpleNamespace()
        made.own = make(cloud, undo, cloud.member, "network", name="contract", mtu=1400)
        made.subnet = make_subnet(cloud, undo, cloud.member, made.own, "198.18.0.0/24")
        made.shared = make(cloud, undo, cloud.admin, "network", shared=True)
        make_subnet(cloud, undo, cloud.admin, made.shared, "198.18.1.0/30")
        made.external = make(cloud, undo, cloud.admin, "network", **{"router:external": True})
        make_subnet(cloud, undo, cloud.admin, made.external, "198.18.2.0/29")
        made.foreign = make(cloud, undo, cloud.other, "network")
        yield made


def default_networks(client):
    return [one for one in client.list_networks(**{"router:external": True}) if one["is_default"]]
