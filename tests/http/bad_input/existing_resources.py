"""One resource of each kind in a running cloud, so that requests built from schemas reach the databases."""

from __future__ import annotations

import itertools
import re
from typing import Any

from tests.http.bad_input.services import BY_NAME, UNKNOWN, Case
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare

_FIELDS = {
    "network_id": "networks", "net_id": "networks", "floating_network_id": "public", "object_id": "security-groups",
    "security_group_id": "security-groups", "parent_group_id": "security-groups", "volume_id": "volumes",
    "volumeId": "volumes", "volume_uuid": "volumes", "imageRef": "images", "flavorRef": "flavors", "tenant": "projects",
    "project_id": "projects", "service_id": "services", "server_uuid": "servers", "subnet_id": "subnets",
}  # fmt: skip
"""Fields of bodies that name a resource, and its collection."""
_ALIASES = {
    "os-volumes": "volumes", "os-snapshots": "snapshots", "os-networks": "networks",
    "os-security-groups": "security-groups", "os-quota-sets": "projects", "quotas": "projects", "members": "projects",
    "os-simple-tenant-usage": "projects", "os-hosts": "hosts",
}  # fmt: skip
_OTHER_KEYS = ("tags", "metadata", "extra_specs", "os-extra_specs", "os-quota-class-sets")
"""Collections whose members have any name."""


class ExistingResources:
    """Resources that tests may change. ids: by the name of their collection in URLs."""

    def __init__(self, admin: ComputeClient) -> None:
        self.admin, self._numbers = admin, itertools.count(1)
        self.ids: dict[str, Any] = dict.fromkeys(_OTHER_KEYS, "x") | {
            "hosts": "sim-0001",
            "flavors": "42",
            "inventories": "VCPU",
        }
        self._lift_quotas()
        self.ids["public"] = self._get("network", "/v2.0/networks?name=public")[0]["id"]
        self.ids["services"] = self._get("identity", "/v3/services")[0]["id"]
        self.ids["images"] = self._get("image", "/v2/images?status=active")[0]["id"]
        self.ids["os-services"] = self._get("compute", "/os-services?binary=nova-compute")[-1]["id"]
        for name in ("projects", "users", "roles", "domains", "groups", "regions"):
            self._create("identity", f"/v3/{name}", name="spare")
        endpoint = {"service_id": self.ids["services"], "interface": "admin", "url": "http://127.0.0.1:1"}
        self._create("identity", "/v3/endpoints", **endpoint)
        network = self._create("network", "/v2.0/networks")
        self._create("network", "/v2.0/subnets", network_id=network, ip_version=4, cidr="127.50.0.0/16")
        self._create("network", "/v2.0/ports", network_id=network)
        self._create("network", "/v2.0/floatingips", floating_network_id=self.ids["public"])
        self._create("network", "/v2.0/routers")
        self._create("network", "/v2.0/security-groups", "security_group", name="spare")
        self._create("network", "/v2.0/qos/policies", "policy", name="spare")
        volume = self._create("volume", "/v3/volumes", size=1)
        self._create("volume", "/v3/snapshots", volume_id=volume, force=True)
        self._create("volume", "/v3/types", "volume_type", name="spare")
        self._create("compute", "/os-aggregates", "aggregate", name="spare")
        self._create_details()
        provider = {"name": "spare", "uuid": UNKNOWN}
        admin.ok("POST", "/resource_providers", provider, service="/placement")
        self.replace_server()

    def _create_details(self) -> None:
        """Create the resources that belong to other ones."""
        admin, policy = self.admin, f"/v2.0/qos/policies/{self.ids['policies']}"
        rules = {
            "bandwidth_limit": {"max_kbps": 9},
            "dscp_marking": {"dscp_mark": 8},
            "minimum_bandwidth": {"min_kbps": 1},
            "minimum_packet_rate": {"min_kpps": 1},
        }
        for kind, values in rules.items():
            self._create("network", f"{policy}/{kind}_rules", **values)
        limit = {"service_id": self.ids["services"], "resource_name": "spare"}
        for name, values in (
            ("registered_limits", {"default_limit": 1}),
            ("limits", {"resource_limit": 1, "project_id": self.ids["projects"]}),
        ):
            self.ids[name] = admin.ok("POST", f"/v3/{name}", {name: [limit | values]}, service="/identity")[name][0][
                "id"
            ]
        self.public_key = admin.ok("POST", "/os-keypairs", {"keypair": {"name": "spare"}})["keypair"]["public_key"]

    def replace_server(self) -> None:
        """Create a server in the place of the last one, whose state an action has changed."""
        if "servers" in self.ids:
            self.admin.request("DELETE", f"/servers/{self.ids['servers']}")
        self.ids["servers"] = boot_bare(self.admin, imageRef=self.ids["images"])["id"]

    def get_path(self, case: Case, values: dict[int, str] | None = None) -> str:
        """Return the operation's path with existing ids. values: other ones, by the position of the variable."""
        positions = itertools.count()

        def fill(found: re.Match[str]) -> str:
            known = self.ids.get(_ALIASES.get(found[1], found[1]), UNKNOWN)
            if found[1] == "users" and "application_credentials" in case.op.path:
                known = self.admin.user
            return f"{found[1]}/{(values or {}).get(next(positions), known)}"

        return re.sub(r"([^/]*)/\{[^}]*\}", fill, case.op.path)

    def complete(self, case: Case, body: Any, place: tuple[Any, ...]) -> Any:
        """Return the body with existing ids, unused names and the fields that the schema cannot require.

        place: the path of a field that stays as it is.
        """
        if isinstance(body, list):
            return [self.complete(case, item, place[1:]) if len(place) != 1 else item for item in body]
        if not isinstance(body, dict):
            return body
        number = next(self._numbers)
        known: dict[str, Any] = {name: str(self.ids[kind]) for name, kind in _FIELDS.items()}
        known |= {
            "resource_class": "VCPU",
            "public_key": self.public_key,
            "cidr": f"127.{51 + number // 256 % 40}.{number % 256}.0/24",
        }
        known |= {name: f"CUSTOM_{number}" for name in ("name", "resource_name") if body.get(name) in ("x", "CUSTOM_X")}
        if "resource_provider_generation" in body:
            provider = self.admin.get(f"/resource_providers/{UNKNOWN}", service="/placement")
            known["resource_provider_generation"] = provider["generation"]
        result = {}
        for name, value in body.items():
            inner = place[1:] if place[:1] == (name,) else ()
            result[name] = (
                value if place == (name,) else known[name] if name in known else self.complete(case, value, inner)
            )
        networks = [{"uuid": known["network_id"]}] if case.version == "2.1" else "none"
        defaults = {
            "server": {"imageRef": known["imageRef"], "networks": networks},
            "volume": {"size": 1},
            "interfaceAttachment": {"net_id": known["net_id"]},
        }
        for name in defaults.keys() & result.keys() if case.op.method == "POST" else ():
            if isinstance(result[name], dict):
                result[name] = defaults[name] | result[name]
                if name == "server" and place[:2] != ("server", "networks"):
                    result[name]["networks"] = networks
        return result

    def _lift_quotas(self) -> None:
        project, admin = self.admin.project, self.admin
        names = ("instances", "cores", "ram", "key_pairs", "server_groups")
        admin.ok("PUT", f"/os-quota-sets/{project}", {"quota_set": dict.fromkeys(names, -1)})
        names = ("network", "subnet", "port", "router", "floatingip", "security_group", "security_group_rule")
        admin.ok("PUT", f"/v2.0/quotas/{project}", {"quota": dict.fromkeys(names, -1)}, service="/networking")
        limits = {"quota_set": dict.fromkeys(("volumes", "snapshots", "gigabytes"), -1)}
        admin.ok("PUT", f"/v3/os-quota-sets/{project}", limits, service="/volume")

    def _get(self, service: str, path: str) -> list[Any]:
        document = self.admin.at("2.53").get(path, service=BY_NAME[service].prefix)
        return next(value for value in document.values() if isinstance(value, list))

    def _create(self, service: str, path: str, key: str = "", **values: Any) -> Any:
        collection = path.rpartition("/")[2]
        key = key or collection.removesuffix("s")
        self.ids[collection] = self.admin.ok("POST", path, {key: values}, service=BY_NAME[service].prefix)[key]["id"]
        return self.ids[collection]
