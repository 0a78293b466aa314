"""Plain requests to the network API, for cases about the requests of Terraform and Ansible."""

from dataclasses import dataclass
from types import SimpleNamespace

_PATHS = {"rbac_policy": "rbac-policies", "policy": "qos/policies"}


def get_path(noun):
    return _PATHS.get(noun, noun.replace("_", "-") + "s")


def _to_body(noun, values):
    return {noun: {name.replace("__", ":"): value for name, value in values.items()}}


@dataclass(frozen=True)
class NeutronApi:
    """Requests as one account. In the names of attributes, `__` stands for a colon.

    A response is its body, or `(status, error type)` if the request is refused.
    """

    rest: object
    project: str
    undo: object

    def send(self, method, path, body=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        response = self.rest.request(method, f"/v2.0/{path}", json=body, headers=headers)
        if response.status >= 400:
            return response.status, response.json()["NeutronError"]["type"]
        return None if response.status == 204 else response.json()

    def _unwrap(self, noun, *request):
        response = self.send(*request)
        return response if isinstance(response, tuple) else response[noun]

    def create(self, noun, **values):
        """Create a resource, which is deleted at the end of the case."""
        made = self._unwrap(noun, "POST", get_path(noun), _to_body(noun, values))
        if isinstance(made, dict):
            self.undo(self.delete, noun, made)
        return made

    def show(self, noun, row):
        return self._unwrap(noun, "GET", f"{get_path(noun)}/{row['id']}")

    def update(self, noun, row, **values):
        return self._unwrap(noun, "PUT", f"{get_path(noun)}/{row['id']}", _to_body(noun, values))

    def delete(self, noun, row):
        return self.send("DELETE", f"{get_path(noun)}/{row['id']}")

    def list_ids(self, noun, query):
        (rows,) = self.send("GET", f"{get_path(noun)}?{query}").values()
        return [row["id"] for row in rows]

    def create_subnet(self, network=None, **values):
        """Create a subnet, by default for IPv4 and on a new network."""
        network = network or self.create("network")
        return self.create("subnet", network_id=network["id"], **{"ip_version": 4, "enable_dhcp": False} | values)

    def grant(self, object_type, row, target, action="access_as_shared"):
        """Create an RBAC policy."""
        values = {"object_type": object_type, "object_id": row["id"], "action": action, "target_tenant": target}
        return self.create("rbac_policy", **values)


def open_accounts(cloud, undo):
    """Return the API for `member`, `other` (a member of another project) and `admin`."""
    contexts = {name: getattr(cloud, name) for name in ("member", "other", "admin")}
    return SimpleNamespace(
        **{name: NeutronApi(cloud.rest("neutron", ctx), ctx.project_id, undo) for name, ctx in contexts.items()}
    )
