"""Nova's fake driver with ten nodes, whose UUIDs survive a restart. `deployment` copies it into `nova.virt`."""

import uuid

from nova.virt import fake

NODES = 10


def _derive_uuid(node: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, node))


class Driver(fake.FakeDriver):
    """A fake hypervisor with several nodes."""

    def init_host(self, host: str) -> None:
        super().init_host(host)
        self._set_nodes([f"{host}-{number}" for number in range(NODES)])

    def get_available_resource(self, nodename: str) -> dict[str, object]:
        resources = super().get_available_resource(nodename)
        return resources and resources | {"uuid": _derive_uuid(nodename)}

    def get_nodenames_by_uuid(self, refresh: bool = False) -> dict[str, str]:
        return {_derive_uuid(node): node for node in self.get_available_nodes()}
