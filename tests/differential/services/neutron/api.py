"""Requests to the network service by the kind of resource, and the resources that many cases need.

Neutron allocates addresses at random. `subnet` therefore allocates only those that end with two digits, which are not
compared. Cases choose the others.
"""

from dataclasses import dataclass

from tests.differential.services.client import Client

UNKNOWN = "00000000-0000-4000-8000-000000000000"
EXTERNAL = {"router:external": True}
_PATHS = {
    "policy": "/qos/policies",
    "rbac_policy": "/rbac-policies",
}


@dataclass(frozen=True)
class Resource:
    kind: str
    path: str
    fields: dict

    @property
    def id(self):
        return self.fields["id"]


@dataclass(frozen=True)
class Api:
    """One user's requests. parent: the path of the resource below which others are created."""

    client: Client
    parent: str = ""

    @property
    def unrecorded(self):
        return Api(self.client.unrecorded, self.parent)

    def below(self, resource):
        return Api(self.client, resource.path)

    def _get_path(self, kind):
        return f"{self.parent}/{kind}s" if self.parent else _PATHS.get(kind, f"/{kind.replace('_', '-')}s")

    def make(self, kind, **fields):
        """Create a resource that the case needs."""
        created = self.client.create(self._get_path(kind), {kind: fields})
        return Resource(kind, f"{self._get_path(kind)}/{created['id']}", created)

    def probe(self, kind, *variants, **common):
        """Try to create a resource with each variant of the fields, and delete it at once."""
        for variant in variants or ({},):
            response = self.client.post(self._get_path(kind), {kind: common | variant})
            if response.status == 201:
                self.client.run.delete_now(f"{self._get_path(kind)}/{response.body[kind]['id']}")

    def put(self, resource, *variants, **common):
        """Try to update a resource with each variant of the fields."""
        for variant in variants or ({},):
            self.client.put(resource.path, {resource.kind: common | variant})

    def act(self, resource, action, *bodies):
        for body in bodies:
            self.client.put(f"{resource.path}/{action}", body)

    def get(self, *resources):
        for resource in resources:
            self.client.get(resource.path)

    def delete(self, *resources):
        for resource in resources:
            self.client.delete(resource.path)

    def list(self, kind, *queries):
        for query in queries:
            self.client.get(f"{self._get_path(kind)}?{query}")

    def subnet(self, network, prefix="10.1.0.", **fields):
        """Create a /24 or a /64, for a prefix such as `10.1.0.` or `fd00:1::`."""
        version, length = (6, 64) if ":" in prefix else (4, 24)
        pools = {"allocation_pools": [{"start": f"{prefix}10", "end": f"{prefix}99"}]}
        own = {"network_id": network.id, "ip_version": version, "cidr": f"{prefix}0/{length}"}
        return self.make("subnet", **own | pools | fields)

    def slaac_subnet(self, network, prefix="fd00:1::", mode="slaac"):
        modes = {"ipv6_address_mode": mode, "ipv6_ra_mode": mode}
        return self.make("subnet", network_id=network.id, ip_version=6, cidr=f"{prefix}/64", **modes)

    def network(self, prefix="10.1.0.", **fields):
        """Create a network with a subnet, and return both. These requests are not compared."""
        network = self.unrecorded.make("network", **fields)
        return network, self.unrecorded.subnet(network, prefix)

    def share(self, resource, project, action="access_as_shared"):
        kind = "qos_policy" if resource.kind == "policy" else resource.kind
        return self.make("rbac_policy", object_type=kind, object_id=resource.id, action=action, target_tenant=project)


def each(name, *values):
    """Return a variant of a request for each value of a field."""
    return [{name: value} for value in values]


def users(run, *names):
    return [Api(getattr(run, name)) for name in names]
