"""How the responses of Neutron and of the embedded network service are compared."""

from tests.differential.services.definition import Service
from tests.differential.services.neutron.known_differences import KNOWN


def _get_error_type(body):
    error = body.get("NeutronError") if isinstance(body, dict) else None
    return error.get("type") if isinstance(error, dict) else None


def _drop_metadata_ports(body):
    """Remove the port that OVN has on each network."""
    if isinstance(body, dict) and "ports" in body:
        return body | {"ports": [port for port in body["ports"] if port.get("device_owner") != "network:distributed"]}
    return body


def _delete(admin, path):
    if path.startswith("/routers/"):
        admin.put(path, {"router": {"routes": []}})
        for port in admin.get(f"/ports?device_id={path.rpartition('/')[2]}").body["ports"]:
            admin.put(f"{path}/remove_router_interface", {"port_id": port["id"]})
    return admin.delete(path)


SERVICE = Service(
    "neutron",
    "network",
    KNOWN,
    reduce_error=_get_error_type,
    by_type=frozenset(("revision_number",)),
    ordered=frozenset(("dns_nameservers",)),
    patterns=(
        (r"\bfa:16:3e(:[0-9a-f]{2}){3}\b", "<mac>"),
        (r"f816[:-]3eff[:-]fe[0-9a-f]{2}[:-][0-9a-f]{1,4}", "<eui-64>"),
        (r"\b(10([.-]\d+){2}[.-]|fd00[:-]\d[:-]{2})([1-9]\d|[1-9][a-f])\b(?!/)", r"\1<allocated>"),
        (r"openstack\.test\.|openstacklocal\.", "<dns domain>"),
    ),
    adjust=_drop_metadata_ports,
    delete=_delete,
)
