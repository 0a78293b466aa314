"""The kinds of resources that cases create: how to list them, wait for them and delete them."""

from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote

from tests.differential.cases import LATEST, Request


@dataclass(frozen=True)
class Kind:
    """A kind of resource.

    path: lists the resources, in the member `key` of the response. It may name `Project.ids`.
    item: the path of one resource, with `{}` for its id.
    fields: those that are compared; by default all.
    is_busy: tells whether a resource will still change.
    """

    path: str
    key: str
    item: str
    service: str = "compute"
    version: str = LATEST
    fields: tuple[str, ...] = ()
    is_busy: Callable = lambda resource: False

    def list(self, project):
        """Return the resources by id."""
        found = project.get(self.path.format_map(project.ids), service=self.service, version=self.version)
        return {item["keypair"]["name"] if "keypair" in item else item["id"]: item for item in found[self.key]}

    def wait(self, project):
        """Return the resources as soon as none is busy."""
        return project.wait(lambda: self.list(project), lambda found: not any(map(self.is_busy, found.values())))

    def delete(self, project, id, resource):
        path = self.item.format(quote(str(id), safe=""), **project.ids)
        for host in resource.get("hosts", ()):  # of an aggregate
            project.ok("POST", f"{path}/action", {"remove_host": {"host": host}}, user="admin")
        if resource.get("status") == "reserved":  # Nova leaves a volume so after some failures
            reset = {"os-reset_status": {"status": "error", "attach_status": "detached"}}
            project.ok("POST", f"/volumes/{id}/action", reset, user="admin", service="volume")
        project.send(Request("DELETE", path, None, self.version, "admin", self.service))


def _is_server_busy(server):
    return server["status"] == "BUILD" or server["OS-EXT-STS:task_state"] is not None


def _is_storage_busy(resource):
    return resource["status"].endswith("ing")


# Each kind comes before those that it uses, which is the order of deletion.
KINDS = {
    "servers": Kind("/servers/detail", "servers", "/servers/{}", is_busy=_is_server_busy),
    "snapshots": Kind(
        "/snapshots/detail", "snapshots", "/snapshots/{}", "volume",
        fields=("name", "description", "size", "status", "volume_id"), is_busy=_is_storage_busy,
    ),
    "volumes": Kind(
        "/volumes/detail", "volumes", "/volumes/{}?cascade=true", "volume",
        fields=("name", "description", "size", "status", "bootable", "metadata", "volume_type", "snapshot_id"),
        is_busy=_is_storage_busy,
    ),
    "floating ips": Kind(
        "/floatingips?project_id={project}", "floatingips", "/floatingips/{}", "network",
        fields=("port_id", "fixed_ip_address"),
    ),
    "ports": Kind(
        "/ports?project_id={project}", "ports", "/ports/{}", "network",
        fields=("name", "device_id", "device_owner", "binding:host_id", "fixed_ips", "security_groups"),
    ),
    "security groups": Kind(
        "/os-security-groups", "security_groups", "/os-security-groups/{}", version="2.35",
    ),
    "images": Kind(
        "/images?owner={project}", "images", "/images/{}", "image", is_busy=lambda image: image["status"] == "saving",
    ),
    "server groups": Kind("/os-server-groups", "server_groups", "/os-server-groups/{}"),
    "flavors": Kind("/flavors/detail?is_public=None", "flavors", "/flavors/{}"),
    "aggregates": Kind("/os-aggregates", "aggregates", "/os-aggregates/{}"),
    "keypairs": Kind("/os-keypairs?user_id={member}", "keypairs", "/os-keypairs/{}?user_id={member}"),
}  # fmt: skip
