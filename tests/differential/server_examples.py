"""Examples of the operations on servers."""

from functools import partial

from kilonova.api.compute.server_schemas import EFFECTIVE_SORT_KEYS
from kilonova.http.versions import Since
from tests.differential.cases import UNKNOWN, Request
from tests.differential.example import Example
from tests.differential.resources import FIXED_IP, NETWORKS, ROOT_VOLUME, SERVER, USER_DATA, WITH_PORTS

SERVERS, WITH_VOLUMES, WITH_IMAGES = ("servers",), ("servers", "volumes"), ("servers", "images")
_S, _N = "/servers/<server>", "/servers/<networked server>"
_OLD_SERVER = {key: value for key, value in SERVER.items() if key != "networks"}
_ADDRESSES = {"OS-DCF:diskConfig": "AUTO", "accessIPv4": "192.0.2.1", "accessIPv6": "2001:db8::a"}
_NAMES = {"description": "Some text", "hostname": "Host-1"}
_CONTENTS = {
    "adminPass": "Secret", "metadata": {"Key": "Value"}, "personality": [{"path": "/etc/motd", "contents": "SGk="}],
    "key_name": "<key>", "user_data": USER_DATA, "trusted_image_certificates": ["Certificate"],
}  # fmt: skip
_HINTS = {
    "group": "<server group>", "different_host": UNKNOWN, "same_host": [UNKNOWN], "query": '["=",1,1]',
    "target_cell": "cell1", "different_cell": "cell2", "build_near_host_ip": "192.0.2.1", "cidr": "/24",
}  # fmt: skip
_IMAGE_DISK = {"uuid": "<image>", "source_type": "image", "destination_type": "local", "boot_index": 0}
_BLANK = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
_DISK_OPTIONS = {
    "device_name": "/dev/vdb", "delete_on_termination": True, "guest_format": "ext4", "device_type": "disk",
    "disk_bus": "virtio", "boot_index": 1, "tag": "Data", "volume_type": "__DEFAULT__", "no_device": True,
    "virtual_name": "swap", "connection_info": "{}", "volume_id": "<volume>", "snapshot_id": UNKNOWN,
    "image_id": "<image>",
}  # fmt: skip
_OLD_DISK = {"volume_id": "<volume>", "device_name": "vdb"}
_OLD_DISK_OPTIONS = {
    key: _DISK_OPTIONS[key]
    for key in ("delete_on_termination", "no_device", "virtual_name", "connection_info", "snapshot_id")
} | {"volume_size": 1}


def _create_with(name, value, optional=None, changes=SERVERS, **options):
    """Return an example that varies one field of a new server."""
    body, optional = {"server": SERVER | {name: value}}, {"server": {name: optional or value}}
    return Example("POST /servers", body=body, optional=optional, only=("server", name), changes=changes, **options)


CREATE = (
    Example(
        "POST /servers", body=Since({"server": _OLD_SERVER}, ("2.37", {"server": SERVER})), changes=SERVERS,
        optional={
            "server": _ADDRESSES | _NAMES | _CONTENTS | {
                "availability_zone": "nova", "config_drive": False, "min_count": 1, "max_count": 2,
                "return_reservation_id": True, "tags": ["Red"],
            },
        },
    ),
    _create_with("host", "sim-0002", user="admin", when="2.37"),
    _create_with("hypervisor_hostname", "sim-0002", user="admin", when="2.37"),
    *(
        Example(
            "POST /servers", body={"server": SERVER, name: {}}, optional={name: hints}, only=(name,), changes=SERVERS,
            when="2.37",
        )
        for name, hints in (("os:scheduler_hints", _HINTS), ("OS-SCH-HNT:scheduler_hints", {}))
    ),
)  # fmt: skip
CREATE_WITH_DEVICES = (
    _create_with("networks", NETWORKS, [{"fixed_ip": FIXED_IP, "tag": "Front"}], WITH_PORTS, user="admin"),
    _create_with("networks", [{"port": "<port>"}], changes=WITH_PORTS),
    Example(
        "POST /servers", body={"server": SERVER | {"networks": NETWORKS, "security_groups": [{"name": "Web"}]}},
        only=("server", "security_groups"), given=("security group",), changes=WITH_PORTS,
    ),
    _create_with("block_device_mapping_v2", [ROOT_VOLUME], changes=WITH_VOLUMES, when="2.37"),
    _create_with("block_device_mapping_v2", [_IMAGE_DISK, _BLANK], [{}, _DISK_OPTIONS], WITH_VOLUMES, when="2.37"),
    _create_with("block_device_mapping", [_OLD_DISK], [_OLD_DISK_OPTIONS], WITH_VOLUMES, when="2.37"),
)  # fmt: skip

_FILTERS = {
    "limit": "1", "marker": "<server>", "all_tenants": "True",
    "name": "^Db", "status": "ACTIVE", "image": "<image>", "flavor": "84", "ip": "<fixed address>", "ip6": "fe80",
    "reservation_id": "r-none", "changes-since": "<middle>", "changes-before": "2100-01-01T00:00:00Z",
    "tags": "Red,green",
    "tags-any": "Red,blue", "not-tags": "Red,green", "not-tags-any": "green", "locked": "true",
    "availability_zone": "nova", "config_drive": "True", "key_name": "<key>", "created_at": "^20", "launched_at": "^20",
    "terminated_at": "^20", "power_state": "4", "task_state": "spawning", "vm_state": "stopped", "progress": "0",
    "user_id": "<member>", "hostname": "db", "host": "sim-0001", "node": "sim-0001", "uuid": "<server>",
    "project_id": "<project>", "tenant_id": "<other project>", "deleted": "false", "soft_deleted": "true",
    "image_ref": "<image>", "kernel_id": "a", "ramdisk_id": "a", "launch_index": "0", "locked_by": "admin",
    "root_device_name": "/dev/", "access_ip_v4": "192.0.2.7", "access_ip_v6": "db8", "auto_disk_config": "True",
    "description": "Some", "display_description": "Some", "display_name": "web",
}  # fmt: skip
_LISTED = ("unscheduled server", "start", "server", "stopped server", "middle", "locked server", "fixed address")
_SORTED = ("server", "start", "locked server", "middle", "fixed address")
LISTS = (
    # Nova orders ties by their random ids, so these requests match one server or name a second key.
    Example(
        "GET /servers", "/servers?name=Db", only=(), query={"sort_key": "display_name", "sort_dir": "asc"},
        given=_SORTED,
    ),
    *(
        Example(
            "GET /servers", f"/servers?sort_key={key}&sort_key=created_at&sort_dir={direction}&sort_dir=asc", only=(),
            given=_SORTED, user="admin",
        )
        for key in EFFECTIVE_SORT_KEYS.since if key not in ("uuid", "created_at") for direction in ("asc", "desc")
    ),
    Example("GET /servers", query=_FILTERS, query_versions=("2.82",), given=_LISTED),
    Example("GET /servers/detail", query={"limit": "2", "status": "SHUTOFF"}, given=_LISTED),
    *(
        Example("GET /servers/detail", f"/servers/detail?{name}={value}", only=(), given=_LISTED, user="admin")
        for name, value in _FILTERS.items()
    ),
)  # fmt: skip

_RESTORE = Request(
    "PUT", _S, {"server": {"name": "web", "description": None, "hostname": "web", "OS-DCF:diskConfig": "MANUAL"}}
)
_metadata = partial(
    Example, changes=SERVERS, undo=(Request("PUT", f"{_S}/metadata", {"metadata": {"Colour": "Blue"}}),)
)
_tags = partial(Example, changes=SERVERS, undo=(Request("PUT", f"{_S}/tags", {"tags": ["Red", "green"]}),))
_ATTACHMENTS = f"{_N}/os-volume_attachments"
_attachment = partial(Example, changes=WITH_VOLUMES, then=(Request("GET", _ATTACHMENTS),))
_EVENT = {"name": "network-changed", "server_uuid": "<server>"}
_SNAPSHOT = {"volume_id": UNKNOWN, "create_info": {"snapshot_id": "a", "type": "qcow2", "new_file": "b", "id": "c"}}
_TIMES = {"changes-since": "2000-01-01T00:00:00Z", "changes-before": "2100-01-01T00:00:00Z"}
_PAGE = {"limit": "1", "offset": "1"}
PARTS = (
    Example("GET /servers/{id}", _N, given=("attached volume",)),
    Example("GET /servers/{server_id}/ips", f"{_N}/ips"),
    Example("GET /servers/{server_id}/ips/{id}", f"{_N}/ips/private"),
    Example("GET /servers/{server_id}/os-security-groups", f"{_N}/os-security-groups"),
    Example("GET /servers/{server_id}/os-volume_attachments", _ATTACHMENTS, query=_PAGE, given=("attached volume",)),
    Example("GET /servers/{server_id}/os-volume_attachments/{id}", f"{_ATTACHMENTS}/<attached volume>"),
    Example("GET /servers/{server_id}/os-interface", f"{_N}/os-interface", given=("attached port",)),
    Example("GET /servers/{server_id}/os-interface/{id}", f"{_N}/os-interface/<attached port>"),
    Example(
        "GET /servers/{server_id}/os-instance-actions", "/servers/<stopped server>/os-instance-actions",
        query={"limit": "1", "marker": f"req-{UNKNOWN}"} | _TIMES,
    ),
    Example("GET /servers/{server_id}/os-instance-actions/{id}", f"{_S}/os-instance-actions/<request>"),
    Example("GET /os-console-auth-tokens/{id}", "/os-console-auth-tokens/<console token>", user="admin"),
    Example("GET /servers/{server_id}/diagnostics", f"{_S}/diagnostics", user="admin"),
    *(
        Example(f"GET /servers/{{server_id}}/{part}", f"{_S}/{part}", user=user)
        for part, user in (
            ("metadata", "member"), ("tags", "member"), ("topology", "member"), ("shares", "member"),
            ("os-server-password", "member"), ("migrations", "admin"),
        )
    ),
    Example("GET /servers/{server_id}/metadata/{id}", f"{_S}/metadata/Colour"),
    Example("GET /servers/{server_id}/tags/{id}", f"{_S}/tags/Red"),
    Example("GET /servers/{server_id}/shares/{id}", f"{_S}/shares/{UNKNOWN}"),
    Example("GET /servers/{server_id}/migrations/{id}", f"{_S}/migrations/99999", user="admin"),
    Example("DELETE /servers/{server_id}/migrations/{id}", f"{_S}/migrations/99999", user="admin"),
    Example(
        "POST /servers/{server_id}/migrations/{id}/action force_complete", f"{_S}/migrations/99999/action",
        user="admin",
    ),
    Example(
        "POST /servers/{server_id}/shares", f"{_S}/shares", {"share": {"share_id": UNKNOWN}},
        {"share": {"tag": "Files"}},
    ),
    Example("DELETE /servers/{server_id}/shares/{id}", f"{_S}/shares/{UNKNOWN}"),
    Example("DELETE /servers/{server_id}/os-server-password", f"{_S}/os-server-password", undo=()),
    Example(
        "POST /servers/{server_id}/remote-consoles", f"{_S}/remote-consoles",
        {"remote_console": {"protocol": "vnc", "type": "novnc"}}, undo=(),
    ),
    Example(
        "POST /os-server-external-events", body={"events": [_EVENT]}, user="admin", undo=(),
        optional={"events": [{"status": "completed", "tag": "Port"}]},
    ),
    Example("POST /os-assisted-volume-snapshots", body={"snapshot": _SNAPSHOT}, user="admin"),
    Example(
        "DELETE /os-assisted-volume-snapshots/{id}", "/os-assisted-volume-snapshots/a", user="admin",
        query={"delete_info": f'{{"volume_id":"{UNKNOWN}"}}'},
    ),
    _metadata("POST /servers/{server_id}/metadata", f"{_S}/metadata", {"metadata": {"Key": "Value"}}),
    _metadata("PUT /servers/{server_id}/metadata", f"{_S}/metadata", {"metadata": {"Key": "Value"}}),
    _metadata("PUT /servers/{server_id}/metadata/{id}", f"{_S}/metadata/Key", {"meta": {"Key": "Value"}}),
    _metadata("DELETE /servers/{server_id}/metadata/{id}", f"{_S}/metadata/Colour"),
    _tags("PUT /servers/{server_id}/tags", f"{_S}/tags", {"tags": ["Blue"]}),
    _tags("PUT /servers/{server_id}/tags/{id}", f"{_S}/tags/Blue"),
    _tags("DELETE /servers/{server_id}/tags", f"{_S}/tags"),
    _tags("DELETE /servers/{server_id}/tags/{id}", f"{_S}/tags/Red"),
    Example(
        "PUT /servers/{id}", _S, {"server": {"name": "Other"}}, changes=SERVERS, undo=(_RESTORE,),
        optional={"server": _NAMES | {"OS-DCF:diskConfig": "AUTO"}},
    ),
    *(
        Example("PUT /servers/{id}", _S, {"server": {name: value}}, only=("server", name), changes=SERVERS)
        for name,
        value in (("accessIPv4", "192.0.2.1"), ("accessIPv6", "2001:db8::a"), ("pinned_availability_zone", "nova"))
    ),
    Example("DELETE /servers/{id}", _N, given=("attached volume",), changes=(*WITH_VOLUMES, "ports")),
)  # fmt: skip
DEVICES = (
    _attachment(
        "POST /servers/{server_id}/os-volume_attachments", f"{_S}/os-volume_attachments",
        {"volumeAttachment": {"volumeId": "<volume>"}}, then=(Request("GET", f"{_S}/os-volume_attachments"),),
        optional={"volumeAttachment": {"device": "/dev/vdd", "tag": "Data", "delete_on_termination": True}},
    ),
    _attachment(
        "PUT /servers/{server_id}/os-volume_attachments/{id}", f"{_ATTACHMENTS}/<attached volume>",
        {"volumeAttachment": {"volumeId": "<attached volume>"}},
        optional={"volumeAttachment": {
            "device": "/dev/vdd", "tag": "Data", "delete_on_termination": True, "serverId": "<networked server>",
            "id": "<attached volume>",
        }},
        undo=(Request("PUT", f"{_ATTACHMENTS}/<attached volume>", {"volumeAttachment": {
            "volumeId": "<attached volume>", "delete_on_termination": False,
        }}),),
    ),
    _attachment("DELETE /servers/{server_id}/os-volume_attachments/{id}", f"{_ATTACHMENTS}/<attached volume>"),
    Example(
        "POST /servers/{server_id}/os-interface", f"{_S}/os-interface",
        {"interfaceAttachment": {"net_id": "<network>"}},
        {"interfaceAttachment": {"fixed_ips": [{"ip_address": FIXED_IP}], "tag": "Front"}}, changes=WITH_PORTS,
        user="admin",
    ),
    Example(
        "POST /servers/{server_id}/os-interface", f"{_S}/os-interface", {"interfaceAttachment": {"port_id": "<port>"}},
        only=("interfaceAttachment", "port_id"), changes=WITH_PORTS,
    ),
    Example("DELETE /servers/{server_id}/os-interface/{id}", f"{_N}/os-interface/<attached port>", changes=WITH_PORTS),
)  # fmt: skip


def _action(name, body=None, optional=None, server="server", changes=SERVERS, **options):
    operation, path = f"POST /servers/{{id}}/action {name}", f"/servers/<{server}>/action"
    return Example(operation, path, body, optional or {}, changes=changes, **options)


_FLOATING = {"server": "networked server", "changes": ("floating ips",)}
_LIVE = Since(
    {"host": "sim-0003", "block_migration": True, "disk_over_commit": False},
    ("2.25", {"host": "sim-0003", "block_migration": "auto"}),
)
_MIGRATIONS = (Request("GET", "/os-migrations?instance_uuid=<server>", user="admin"),)
POWER_ACTIONS = (
    _action("os-getConsoleOutput", {}, {"length": 1}, changes=(), undo=()),
    _action("os-getVNCConsole", {"type": "novnc"}, changes=(), undo=()),
    _action("os-getSPICEConsole", {"type": "spice-html5"}, changes=(), undo=()),
    _action("os-getSerialConsole", {"type": "serial"}, changes=(), undo=()),
    _action("injectNetworkInfo", user="admin", undo=()),
    _action("trigger_crash_dump", undo=()),
    _action("changePassword", {"adminPass": "Secret"}, undo=()),
    _action("reboot", {"type": "HARD"}, undo=()),
    _action(
        "lock", None, {"locked_reason": "In use"},
        undo=(Request("POST", f"{_S}/action", {"unlock": None}, user="admin"),),
    ),
    _action("os-resetState", {"state": "error"}, user="admin"),
    _action("restore"),
    *(_action(name) for name in ("os-stop", "pause", "suspend", "forceDelete")),
    _action("unlock", server="locked server", user="admin"),
    _action("os-start", server="stopped server"),
    _action("unpause", server="paused server"),
    _action("resume", server="suspended server"),
    _action("rescue", {}, {"adminPass": "Secret", "rescue_image_ref": "<image>"}),
    _action("unrescue", server="rescued server"),
    _action("addFixedIp", {"networkId": "<network>"}, server="networked server", changes=WITH_PORTS, user="admin"),
    _action(
        "removeFixedIp", {"address": "<fixed address>"}, server="networked server", changes=WITH_PORTS, user="admin",
    ),
    _action("addFloatingIp", {"address": "<floating address>"}, {"fixed_address": "<fixed address>"}, **_FLOATING),
    _action("removeFloatingIp", {"address": "<associated address>"}, **_FLOATING),
    _action("addSecurityGroup", {"name": "default"}, server="networked server", changes=WITH_PORTS),
    _action("removeSecurityGroup", {"name": "Web"}, server="networked server", changes=WITH_PORTS),
)  # fmt: skip
DISK_ACTIONS = (
    _action(
        "rebuild", {"imageRef": "<image>"},
        _ADDRESSES | _NAMES | _CONTENTS | {"name": "Other", "preserve_ephemeral": False},
    ),
    _action("createImage", {"name": "Copy"}, {"metadata": {"Key": "Value"}}, changes=WITH_IMAGES),
    _action(
        "createBackup", {"name": "Copy", "backup_type": "Daily", "rotation": 1}, {"metadata": {"Key": "Value"}},
        changes=WITH_IMAGES,
    ),
)  # fmt: skip
MOVES = (
    _action("resize", {"flavorRef": "84"}, {"OS-DCF:diskConfig": "AUTO"}, then=_MIGRATIONS),
    _action("migrate", None, {"host": "sim-0003"}, user="admin", then=_MIGRATIONS),
    _action("confirmResize", server="resized server"),
    _action("revertResize", server="resized server"),
    _action("os-migrateLive", _LIVE, {"force": False}, user="admin", then=_MIGRATIONS),
    _action(
        "evacuate", Since({"onSharedStorage": False}, ("2.14", {})),
        {"host": "sim-0003", "adminPass": "Secret", "force": False}, user="admin",
    ),
    _action("shelve", changes=WITH_IMAGES),
    _action("shelveOffload", user="admin"),
    _action("unshelve", None, {"availability_zone": "nova"}, "offloaded server", WITH_IMAGES),
    _action("unshelve", {"host": "sim-0003"}, None, "offloaded server", WITH_IMAGES, only=("host",), user="admin"),
)  # fmt: skip
