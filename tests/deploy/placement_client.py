"""A client of a Placement service that runs without authentication."""

from dataclasses import dataclass, field

from kilonova.clients.rest import Transport
from kilonova.core import ids
from kilonova.http.transport import SocketTransport
from tests.support.api_client import ApiClient, send

HEADERS = {"X-Auth-Token": "admin", "OpenStack-API-Version": "placement 1.39", "Accept": "application/json"}


@dataclass(frozen=True)
class PlacementClient(ApiClient):
    """An administrator's client. inventory: further fields of each inventory that it sets."""

    url: str
    transport: Transport = field(default_factory=lambda: SocketTransport(timeout=60.0))
    inventory: dict = field(default_factory=dict)

    def request(self, method, path, body=None, version="1.39"):
        headers = HEADERS | {"OpenStack-API-Version": f"placement {version}"}
        return send(self.transport, method, self.url + path, body, headers)

    def provider(self, name, parent=None, **totals):
        """Create a provider with inventories, and return its uuid."""
        body = {"name": name, "uuid": ids.new_uuid()} | ({"parent_provider_uuid": parent} if parent else {})
        self.ok("POST", "/resource_providers", body)
        if totals:
            self.stock(body["uuid"], **totals)
        return body["uuid"]

    def generation(self, uuid):
        return self.get(f"/resource_providers/{uuid}")["generation"]

    def stock(self, uuid, **totals):
        """Replace the inventories of a provider."""
        stock = {name: {"total": total} | self.inventory for name, total in totals.items()}
        body = {"inventories": stock, "resource_provider_generation": self.generation(uuid)}
        self.ok("PUT", f"/resource_providers/{uuid}/inventories", body)

    def used(self, uuid):
        return self.get(f"/resource_providers/{uuid}/usages")["usages"]["VCPU"]

    def try_claim(self, amounts, consumer, **fields):
        """Replace a consumer's allocations, and return the status and the body. amounts: resources by provider."""
        body = {"project_id": "p1", "user_id": "u1", "consumer_generation": None, "consumer_type": "INSTANCE"}
        body["allocations"] = {uuid: {"resources": held} for uuid, held in amounts.items()}
        return self.call("PUT", f"/allocations/{consumer}", body | fields)

    def claim(self, amounts, consumer="", **fields):
        """Call `try_claim`, which must succeed, and return the consumer: by default a new one."""
        consumer = consumer or ids.new_uuid()
        assert self.try_claim(amounts, consumer, **fields) == (204, None)
        return consumer
