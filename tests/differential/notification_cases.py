"""Cases whose notifications are compared: each event type that simulated hosts can cause, with failures."""

from tests.differential.cases import Case, Request
from tests.differential.resources import NETWORKS, PUBLIC_KEY, ROOT_VOLUME, SERVER
from tests.differential.scenario_cases import ACTIONS

_REPAIR = Request("DELETE", "/faults", user="admin", service="lab")
_SERVER_KINDS = ("servers", "volumes", "ports", "images")


def _admin(method, path, body=None, **options):
    return Request(method, path, body, user="admin", **options)


def _act(action, server="server"):
    return _admin("POST", f"/servers/<{server}>/action", ACTIONS[action] if isinstance(action, str) else action)


def _create(hints=None, **fields):
    return Request("POST", "/servers", {"server": SERVER | fields} | (hints or {}))


def _failing(call, *requests, outcome="failed"):
    """Return the requests, during which every host fails in one driver call."""
    fault = {"fault": {"kind": "driver-error", "call": call, "outcome": outcome}}
    return (_admin("POST", "/faults", fault, service="lab"), *requests, _REPAIR)


def _set_hosts(status, *hosts):
    return [
        _admin("PUT", f"/os-services/{status}", {"host": host, "binary": "nova-compute"}, version="2.52")
        for host in hosts
    ]


def _without_other_hosts(*requests):
    return (*_set_hosts("disable", "sim-0002", "sim-0003"), *requests, *_set_hosts("enable", "sim-0002", "sim-0003"))


def _evacuate():
    down, up = (_admin("PUT", "/os-services/<first service>", {"forced_down": value}) for value in (True, False))
    evacuate = _act("evacuate").but(version="2.94")
    return (down, evacuate, Request("DELETE", "/servers/<server>"), up)


def _build_resource_cases():
    aggregate, flavor, service = "/os-aggregates/<aggregate>", "/flavors/<flavor>", "/os-services/<service>"
    host, tenant = {"host": "sim-0003"}, {"tenant": "<project>"}
    yield "aggregates", "aggregates", (
        _admin("POST", "/os-aggregates", {"aggregate": {"name": "East", "availability_zone": "east"}}),
        _admin("POST", "/os-aggregates", {"aggregate": {"name": "West"}}),
        _admin("POST", "/os-aggregates", {"aggregate": {"name": "West"}}),
        _admin("POST", f"{aggregate}/action", {"add_host": host}),
        _admin("POST", f"{aggregate}/action", {"add_host": host}),
        _admin("PUT", aggregate, {"aggregate": {"name": "Row"}}),
        _admin("PUT", aggregate, {"aggregate": {"name": "Hall", "availability_zone": "hall"}}),
        _admin("PUT", aggregate, {"aggregate": {"availability_zone": "room"}}),
        _admin("POST", f"{aggregate}/action", {"set_metadata": {"metadata": {"ssd": "true", "old": None}}}),
        _admin("POST", f"{aggregate}/images", {"cache": [{"id": "<image>"}]}),
        _admin("DELETE", aggregate),
        _admin("POST", f"{aggregate}/action", {"remove_host": host}),
        _admin("DELETE", aggregate),
    )  # fmt: skip
    yield "flavors", "flavors", (
        _admin("POST", "/flavors", {"flavor": {"name": "new", "id": "new", "ram": 64, "vcpus": 1, "disk": 1}}),
        _admin("PUT", flavor, {"flavor": {"description": "Some text"}}),
        _admin("POST", f"{flavor}/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "shared", "a": "b"}}),
        _admin("PUT", f"{flavor}/os-extra_specs/a", {"a": "c"}),
        _admin("DELETE", f"{flavor}/os-extra_specs/a"),
        _admin("POST", f"{flavor}/action", {"addTenantAccess": tenant}),
        _admin("POST", f"{flavor}/action", {"addTenantAccess": {"tenant": "<other project>"}}),
        _admin("POST", f"{flavor}/action", {"removeTenantAccess": tenant}),
        _admin("DELETE", flavor),
    )  # fmt: skip
    yield "key pairs", "keypairs", (
        Request("POST", "/os-keypairs", {"keypair": {"name": "Imported", "public_key": PUBLIC_KEY}}),
        Request("POST", "/os-keypairs", {"keypair": {"name": "Generated"}}, "2.91"),
        Request("DELETE", "/os-keypairs/Imported"),
        Request("DELETE", "/os-keypairs/Imported"),
    )  # fmt: skip
    group = {"name": "Spread", "policy": "anti-affinity", "rules": {"max_server_per_host": 2}}
    yield "server groups", "server groups", (
        Request("POST", "/os-server-groups", {"server_group": group}),
        _create({"os:scheduler_hints": {"group": "<server group>"}}),
        Request("DELETE", "/os-server-groups/<server group>"),
    )  # fmt: skip
    yield "services", "aggregates", (
        _admin("PUT", service, {"status": "disabled", "disabled_reason": "Repair"}),
        _admin("PUT", service, {"status": "enabled", "forced_down": True}),
        _admin("PUT", service, {"forced_down": False}),
    )  # fmt: skip


def _build_server_cases():
    server, networked = "/servers/<server>", "/servers/<networked server>"
    attach = Request("POST", f"{networked}/os-volume_attachments", {"volumeAttachment": {"volumeId": "<volume>"}})
    detach = Request("DELETE", f"{networked}/os-volume_attachments/<volume>")
    plug = Request("POST", f"{networked}/os-interface", {"interfaceAttachment": {"port_id": "<port>"}})
    delete = Request("DELETE", server)
    yield from {
        "create": [_create(networks=NETWORKS, key_name="<key>", tags=["Red"], metadata={"a": "b"}, description="Db")],
        "create on a volume": [_create(imageRef="", block_device_mapping_v2=[ROOT_VOLUME])],
        "create without a host": [_create(flavorRef="<huge flavor>")],
        "create fails": _failing("spawn", _create(), outcome="aborted"),
        "create fails on each host": _failing("spawn", _create()),
        "update": [
            Request("PUT", server, {"server": {"name": "Other"}}),
            Request("PUT", server, {"server": {"description": "Some text"}}),
            Request("POST", f"{server}/metadata", {"metadata": {"Key": "Value"}}),
            Request("DELETE", f"{server}/metadata/Key"),
            Request("PUT", f"{server}/tags", {"tags": ["Blue"]}),
            Request("PUT", f"{server}/tags/Yellow"),
            Request("PUT", f"{server}/tags/Yellow"),
            Request("DELETE", f"{server}/tags/Blue"),
            Request("DELETE", f"{server}/tags"),
            _act({"lock": {"locked_reason": "In use"}}),
            _act("unlock"),
            _act({"os-resetState": {"state": "error"}}),
            _act("os-resetState"),
        ],
        "power": map(_act, ("os-stop", "os-start", "pause", "unpause", "suspend", "resume")),
        "reboot": map(_act, ("soft reboot", "hard reboot", "trigger_crash_dump", "changePassword")),
        "rescue": map(_act, ("rescue", "unrescue")),
        "rebuild": [_act("rebuild"), _act({"rebuild": {"imageRef": "<own image>", "name": "Other"}})],
        "snapshots": map(_act, ("createImage", "createBackup")),
        "shelve": map(_act, ("shelve", "unshelve")),
        "resize": map(_act, ("resize", "confirmResize", "migrate", "revertResize")),
        "live migration": [_act("os-migrateLive")],
        "evacuate": _evacuate(),
        "devices": [attach, detach, plug, Request("DELETE", f"{networked}/os-interface/<port>")],
        "delete": [Request("DELETE", networked)],
        "delete without a host": [delete.but(path=f"/servers/<{it} server>") for it in ("unscheduled", "offloaded")],
        "resize without a host": [_act({"resize": {"flavorRef": "<huge flavor>"}})],
        "moves without a host": _without_other_hosts(_act("os-migrateLive"), *_evacuate()),
        "stop fails": _failing("power", _act("os-stop"), outcome="unharmed"),
        "reboot fails": _failing("reboot", _act("hard reboot"), outcome="unharmed"),
        "rescue fails": _failing("rescue", _act("rescue")),
        "rebuild fails": _failing("rebuild", _act("rebuild")),
        "snapshot fails": _failing("snapshot", _act("createImage")),
        "resize fails": _failing("pack", _act("resize"), outcome="aborted"),
        "live migration fails": _failing("migrate", _act("os-migrateLive")),
        "delete fails": _failing("destroy", delete),
        "attaching a volume fails": _failing("disk", attach),
        "attaching a port fails": _failing("interface", plug, outcome="unharmed"),
    }.items()  # fmt: skip


def build_notification_cases():
    for label, kind, requests in _build_resource_cases():
        yield Case(f"notifications: {label}", requests, changes=("servers", kind))
    for label, requests in _build_server_cases():
        yield Case(f"notifications: {label}", tuple(requests), changes=_SERVER_KINDS)
