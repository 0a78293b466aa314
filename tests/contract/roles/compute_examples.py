"""Requests to the Compute API, for the table of roles."""

from __future__ import annotations

from kilonova.api.compute.versions import VERSIONS
from tests.contract.roles.examples import Examples, ResourceRecipe

_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"
_SERVER = "/servers/<server>"
_ACTION = "POST /servers/{id}/action "
_OLD_ACTION = "POST /os-volumes_boot/{id}/action "

_MOVES = (
    "shelve", "shelveOffload", "unshelve", "unshelve (to a host)", "resize", "confirmResize", "revertResize", "migrate",
)  # fmt: skip
_NEW_SERVER = {
    "server": {"name": "<new>", "flavorRef": "42", "imageRef": "<image>", "networks": [{"uuid": "<network>"}]}
}
LONE_SERVER = {"name": "<new>", "flavorRef": "42", "imageRef": "<image>", "networks": "none"}
_DISK = {
    "uuid": "<image>", "source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0,
}  # fmt: skip
ACTIVE = ("/compute/v2.1/servers/{}", "server.status", "ACTIVE")

_FLAVOR = {"flavor": {"name": "<new>", "ram": 64, "vcpus": 1, "disk": 1, "os-flavor-access:is_public": False}}
_GROUP = {"security_group": {"name": "<new>", "description": ""}}
_SPEC = {"extra_specs": {"hw:cpu_policy": "shared"}}
_SHARE = "5a5b0b1e-6a4e-4b0e-9d52-3f1f3c0f7a11"
_INTERFACE = {"interfaceAttachment": {"net_id": "<network>"}}

THINGS = {
    "image": ResourceRecipe(
        "/v2/images?name=cirros-0.6.3-x86_64-disk", None, "images.0.id", method="GET", service="/image",
    ),
    "own image": ResourceRecipe("/v2/images", {"name": "<new>", "colour": "blue"}, "id", service="/image"),
    "lone image": ResourceRecipe("/v2/images", {"name": "<new>"}, "id", service="/image", once=True),
    "image label": ResourceRecipe("/images/<own image>/metadata", {"metadata": {"colour": "blue"}}, "=colour",
                         headers={"OpenStack_API_Version": "compute 2.38"}),
    "network": ResourceRecipe(
        "/v2.0/networks?name=private", None, "networks.0.id", method="GET", service="/networking",
    ),
    "public": ResourceRecipe("/v2.0/networks?name=public", None, "networks.0.id", method="GET", service="/networking"),
    "server": ResourceRecipe("/servers", _NEW_SERVER, "server.id", ready=ACTIVE),
    "tagged server": ResourceRecipe("/servers", {"server": LONE_SERVER | {"tags": [f"t{n}" for n in range(50)]}},
       "server.id",
                           ready=ACTIVE),
    "busy server": ResourceRecipe("/servers", _NEW_SERVER, "server.id", ready=ACTIVE),
    "moving server": ResourceRecipe("/servers", {"server": LONE_SERVER}, "server.id", ready=ACTIVE),
    "locked server": ResourceRecipe("/servers", _NEW_SERVER, "server.id", ready=ACTIVE),
    "label": ResourceRecipe(f"{_SERVER}/metadata", {"metadata": {"colour": "colour"}}, "metadata.colour"),
    "tag": ResourceRecipe(f"{_SERVER}/tags", {"tags": ["red"]}, "tags.0", method="PUT"),
    "attached volume": ResourceRecipe(
        f"{_SERVER}/os-volume_attachments", {"volumeAttachment": {"volumeId": "<volume>"}}, "volumeAttachment.volumeId",
        headers={"OpenStack_API_Version": "compute 2.89"},
        ready=("/volume/v3/<project>/volumes/{}", "volume.status", "in-use")),
    "interface": ResourceRecipe(f"{_SERVER}/os-interface", _INTERFACE, "interfaceAttachment.port_id"),
    "key": ResourceRecipe(
        "/os-keypairs", {"keypair": {"name": "<new>", "public_key": _KEY}}, "keypair.name", by="asking",
    ),
    "request": ResourceRecipe(f"{_SERVER}/os-instance-actions", None, "instanceActions.0.request_id", method="GET"),
    "volume": ResourceRecipe(
        "/v3/<project>/volumes", {"volume": {"size": 1}}, "volume.id", service="/volume", once=True,
    ),
    "flavor": ResourceRecipe("/flavors", _FLAVOR, "flavor.id", by="admin"),
    "roomy flavor": ResourceRecipe("/flavors", {"flavor": {"name": "<new>", "ram": 512, "vcpus": 1, "disk": 1}},
       "flavor.id",
                          by="admin", once=True),
    "lone flavor": ResourceRecipe("/flavors", _FLAVOR, "flavor.id", by="admin", once=True),
    "hidden flavor": ResourceRecipe("/flavors", _FLAVOR, "flavor.id", by="admin"),
    "tenant": ResourceRecipe(
        "/flavors/<flavor>/action", {"addTenantAccess": {"tenant": "<project>"}}, "=<project>", by="admin",
    ),
    "spec": ResourceRecipe("/flavors/42/os-extra_specs", _SPEC, "=hw:cpu_policy", by="admin"),
    "lone aggregate": ResourceRecipe("/os-aggregates", {"aggregate": {"name": "<new>"}}, "aggregate.id", by="admin",
       once=True),
    "aggregate": ResourceRecipe("/os-aggregates", {"aggregate": {"name": "<new>"}}, "aggregate.id", by="admin"),
    "aggregated host": ResourceRecipe("/os-aggregates/<aggregate>/action", {"add_host": {"host": "sim-0002"}},
                             "=sim-0002", by="admin"),
    "group": ResourceRecipe(
        "/os-server-groups", {"server_group": {"name": "<new>", "policy": "affinity"}}, "server_group.id",
    ),
    "security group": ResourceRecipe("/v2.0/security-groups", {"security_group": {"name": "<new>"}},
       "security_group.id",
                            service="/networking"),
    "added group": ResourceRecipe(f"{_SERVER}/action", {"addSecurityGroup": {"name": "<security group>"}},
       "=<security group>"),
    "lone group": ResourceRecipe("/v2.0/security-groups", {"security_group": {"name": "<new>"}}, "security_group.id",
                        service="/networking", once=True),
    "group rule": ResourceRecipe("/v2.0/security-group-rules", {"security_group_rule": {
        "security_group_id": "<lone group>", "direction": "ingress", "protocol": "tcp"}}, "security_group_rule.id",
        service="/networking", once=True),
    "floating ip": ResourceRecipe("/v2.0/floatingips", {"floatingip": {"floating_network_id": "<public>"}},
       "floatingip.id",
                         service="/networking", once=True),
    "floating address": ResourceRecipe("/v2.0/floatingips", {"floatingip": {"floating_network_id": "<public>"}},
                              "floatingip.floating_ip_address", service="/networking", once=True),
    "snapshot": ResourceRecipe("/v3/<project>/snapshots", {"snapshot": {"volume_id": "<volume>"}}, "snapshot.id",
                      service="/volume", once=True),
    "hypervisor": ResourceRecipe("/os-hypervisors", None, "hypervisors.0.id", by="admin", method="GET"),
    "host service": ResourceRecipe("/os-services?binary=nova-compute", None, "services.2.id", by="admin", method="GET"),
}  # fmt: skip

PATHS = {
    "/versions/{id}": "/versions/v2.1",
    "/flavors/{id}": "/flavors/42",
    "GET /flavors/{id} (private)": "/flavors/<hidden flavor>",
    "PUT /flavors/{id}": "/flavors/<flavor>",
    "DELETE /flavors/{id}": "/flavors/<flavor>",
    "GET /flavors/{id}/os-flavor-access": "/flavors/<flavor>/os-flavor-access",
    "POST /flavors/{id}/action addTenantAccess": "/flavors/<lone flavor>/action",
    "POST /flavors/{id}/action removeTenantAccess": "/flavors/<flavor>/action",
    "/flavors/{flavor_id}": "/flavors/42",
    "/flavors/{flavor_id}/os-extra_specs/{id}": "/flavors/42/os-extra_specs/<spec>",
    "/os-keypairs/{id}": "/os-keypairs/<key>",
    "GET /os-keypairs (the member's)": "/os-keypairs?user_id=<user>",
    "GET /limits (another project)": "/limits?tenant_id=elsewhere",
    "GET /os-migrations (the project's)": "/os-migrations?project_id=<own project>",
    "GET /os-server-groups (all projects)": "/os-server-groups?all_projects=1",
    "GET /servers (all projects)": "/servers?all_tenants=1",
    "GET /servers/detail (all projects)": "/servers/detail?all_tenants=1",
    "/servers/{id}": _SERVER,
    "/servers/{id}/action": "/servers/<busy server>/action",
    **{f"{_ACTION}{name}": "/servers/<moving server>/action" for name in _MOVES},
    f"{_OLD_ACTION}resize": "/os-volumes_boot/<moving server>/action",
    f"{_ACTION}migrate (to a host)": f"{_SERVER}/action",
    f"{_ACTION}evacuate": f"{_SERVER}/action",
    "POST /servers/{id}/action lock": "/servers/<locked server>/action",
    **{
        f"{_ACTION}{name}": f"{_SERVER}/action"
        for name in ("addFixedIp", "removeFixedIp", "addFloatingIp", "removeFloatingIp", "injectNetworkInfo")
    },
    "POST /servers/{id}/action forceDelete": f"{_SERVER}/action",
    "POST /servers/{id}/action addSecurityGroup": f"{_SERVER}/action",
    "POST /servers/{id}/action removeSecurityGroup": f"{_SERVER}/action",
    "/os-assisted-volume-snapshots/{id}": (
        '/os-assisted-volume-snapshots/<new uuid>?delete_info={"volume_id":"<attached volume>"}'
    ),
    "/servers/{server_id}": _SERVER,
    "/servers/{server_id}/os-instance-actions/{id}": f"{_SERVER}/os-instance-actions/<request>",
    "/servers/{server_id}/metadata/{id}": f"{_SERVER}/metadata/<label>",
    "/servers/{server_id}/tags/{id}": f"{_SERVER}/tags/<tag>",
    "/servers/{server_id}/ips/{id}": f"{_SERVER}/ips/private",
    "/servers/{server_id}/os-interface/{id}": f"{_SERVER}/os-interface/<interface>",
    "/servers/{server_id}/shares/{id}": f"{_SERVER}/shares/{_SHARE}",
    "/servers/{server_id}/os-volume_attachments/{id}": f"{_SERVER}/os-volume_attachments/<attached volume>",
    "/os-console-auth-tokens/{id}": "/os-console-auth-tokens/unknown",
    "/extensions/{id}": "/extensions/os-keypairs",
    "/os-instance_usage_audit_log/{id}": "/os-instance_usage_audit_log/2026-03-01%2000:00:00",
    "/os-aggregates/{id}": "/os-aggregates/<aggregate>",
    "DELETE /os-aggregates/{id}": "/os-aggregates/<lone aggregate>",
    "POST /os-aggregates/{id}/action add_host": "/os-aggregates/<lone aggregate>/action",
    "/os-hosts/{id}": "/os-hosts/sim-0001",
    "/os-hypervisors/{id}": "/os-hypervisors/<hypervisor>",
    "/os-hypervisors/{id}/search": "/os-hypervisors/sim-0001/search",
    "/os-hypervisors/{id}/servers": "/os-hypervisors/sim-0001/servers",
    "/os-quota-class-sets/{id}": "/os-quota-class-sets/gold",
    "/os-quota-sets/{id}": "/os-quota-sets/<project>",
    "PUT /os-quota-sets/{id}": "/os-quota-sets/<other project>",
    "DELETE /os-quota-sets/{id}": "/os-quota-sets/<other project>",
    "/os-server-groups/{id}": "/os-server-groups/<group>",
    "/os-services/{id}": "/os-services/<host service>",
    "/os-simple-tenant-usage/{id}": "/os-simple-tenant-usage/<project>",
    "/os-networks/{id}": "/os-networks/<network>",
    "/os-tenant-networks/{id}": "/os-tenant-networks/<network>",
    "/os-security-groups/{id}": "/os-security-groups/<lone group>",
    "/os-security-group-rules/{id}": "/os-security-group-rules/<group rule>",
    "/os-floating-ips/{id}": "/os-floating-ips/<floating ip>",
    "/os-volumes/{id}": "/os-volumes/<volume>",
    "/os-volumes_boot/{id}": "/os-volumes_boot/<server>",
    "/os-volumes_boot/{id}/action": "/os-volumes_boot/<busy server>/action",
    "/os-snapshots/{id}": "/os-snapshots/<snapshot>",
    "/images/{id}": "/images/<image>",
    "DELETE /images/{id}": "/images/<lone image>",
    "/images/{image_id}": "/images/<own image>",
    "/images/{image_id}/metadata/{id}": "/images/<own image>/metadata/<image label>",
}

BODIES = {
    "POST /flavors": {"flavor": {"name": "<new>", "ram": 64, "vcpus": 1, "disk": 1}},
    "PUT /flavors/{id}": {"flavor": {"description": "small"}},
    "POST /flavors/{id}/action addTenantAccess": {"tenant": "<project>"},
    "POST /flavors/{id}/action removeTenantAccess": {"tenant": "<tenant>"},
    "POST /flavors/{flavor_id}/os-extra_specs": _SPEC,
    "PUT /flavors/{flavor_id}/os-extra_specs/{id}": {"hw:cpu_policy": "shared"},
    "POST /os-keypairs": {"keypair": {"name": "<new>", "public_key": _KEY}},
    "POST /os-keypairs (for the member)": {"keypair": {"name": "<new>", "public_key": _KEY, "user_id": "<user>"}},
    "POST /servers": {"server": LONE_SERVER},
    "POST /servers (forced host)": {"server": LONE_SERVER | {"availability_zone": "nova:sim-0001"}},
    "POST /servers (requested host)": {"server": LONE_SERVER | {"host": "sim-0001"}},
    "POST /servers (external network)": {"server": LONE_SERVER | {"networks": [{"uuid": "<public>"}]}},
    "POST /servers (volume)": {"server": LONE_SERVER | {"block_device_mapping_v2": [_DISK]}},
    "POST /servers (network)": {"server": LONE_SERVER | {"networks": [{"uuid": "<network>"}]}},
    "POST /servers (trusted certificates)": {"server": LONE_SERVER | {"trusted_image_certificates": ["one"]}},
    "PUT /servers/{id}": {"server": {"name": "<new>"}},
    "POST /os-server-external-events": {"events": [{"name": "network-changed", "server_uuid": "<server>"}]},
    "POST /servers/{server_id}/metadata": {"metadata": {"colour": "blue"}},
    "PUT /servers/{server_id}/metadata": {"metadata": {"colour": "colour"}},
    "PUT /servers/{server_id}/metadata/{id}": {"meta": {"colour": "colour"}},
    "PUT /servers/{server_id}/tags": {"tags": ["red"]},
    "POST /servers/{server_id}/os-interface": _INTERFACE,
    "POST /servers/{server_id}/shares": {"share": {"share_id": _SHARE}},
    "POST /servers/{server_id}/os-volume_attachments": {"volumeAttachment": {"volumeId": "<volume>"}},
    "PUT /servers/{server_id}/os-volume_attachments/{id}": {"volumeAttachment": {
        "volumeId": "<attached volume>", "delete_on_termination": False}},
    "PUT /servers/{server_id}/os-volume_attachments/{id} (another volume)": {"volumeAttachment": {
        "volumeId": "<volume>"}},
    "POST /images/{image_id}/metadata": {"metadata": {"colour": "blue"}},
    "PUT /images/{image_id}/metadata": {"metadata": {"colour": "blue"}},
    "PUT /images/{image_id}/metadata/{id}": {"meta": {"colour": "blue"}},
    "POST /os-security-groups": _GROUP,
    "PUT /os-security-groups/{id}": _GROUP,
    "POST /os-security-group-rules": {"security_group_rule": {
        "parent_group_id": "<lone group>", "ip_protocol": "tcp", "from_port": 1, "to_port": 1}},
    "POST /os-volumes": {"volume": {"size": 1}},
    "POST /os-volumes_boot": {"server": LONE_SERVER},
    "PUT /os-volumes_boot/{id}": {"server": {"name": "<new>"}},
    "POST /os-volumes_boot/{id}/action reboot": {"type": "SOFT"},
    "POST /os-volumes_boot/{id}/action rebuild": {"imageRef": "<image>"},
    "POST /os-assisted-volume-snapshots": {"snapshot": {"volume_id": "<attached volume>", "create_info": {
        "snapshot_id": "<new uuid>", "type": "qcow2", "new_file": "volume.1"}}},
    "POST /os-snapshots": {"snapshot": {"volume_id": "<volume>"}},
    "POST /os-aggregates": {"aggregate": {"name": "<new>"}},
    "PUT /os-aggregates/{id}": {"aggregate": {"name": "<new>"}},
    "POST /os-aggregates/{id}/action add_host": {"host": "sim-0001"},
    "POST /os-aggregates/{id}/action remove_host": {"host": "<aggregated host>"},
    "POST /os-aggregates/{id}/action set_metadata": {"metadata": {"colour": "red"}},
    "POST /os-aggregates/{id}/images": {"cache": [{"id": "<image>"}]},
    "PUT /os-quota-class-sets/{id}": {"quota_class_set": {"instances": 100}},
    "PUT /os-quota-sets/{id}": {"quota_set": {"instances": 100}},
    "POST /os-server-groups": {"server_group": {"name": "<new>", "policy": "affinity"}},
    "PUT /os-hosts/{id}": {"status": "enable"},
    "PUT /os-services/{id}": {"status": "enabled"},
    "POST /servers/{id}/action resize": {"flavorRef": "<roomy flavor>"},
    "POST /os-volumes_boot/{id}/action resize": {"flavorRef": "<roomy flavor>"},
    "POST /servers/{id}/action migrate (to a host)": {"host": "nowhere"},
    "POST /servers/{id}/action unshelve (to a host)": {"host": "sim-0001"},
    "POST /servers/{id}/action evacuate": {},
    "POST /servers/{id}/action reboot": {"type": "SOFT"},
    "POST /servers/{id}/action rebuild": {"imageRef": "<image>"},
    "POST /servers/{id}/action rebuild (trusted certificates)": {
        "imageRef": "<image>", "trusted_image_certificates": ["one"]},
    "POST /servers/{id}/action createImage": {"name": "<new>"},
    "POST /os-volumes_boot/{id}/action createImage": {"name": "<new>"},
    "POST /servers/{id}/action createBackup": {"name": "<new>", "backup_type": "daily", "rotation": 1},
    # Without block migration the checks fail, so that the server stays where other examples expect it.
    "POST /servers/{id}/action os-migrateLive": {"host": None, "block_migration": False},
    "POST /servers/{id}/action os-migrateLive (host)": {"host": "sim-0001", "block_migration": False},
    "POST /servers/{id}/action changePassword": {"adminPass": "a new one"},
    "POST /servers/{id}/action addFixedIp": {"networkId": "<network>"},
    "POST /servers/{id}/action removeFixedIp": {"address": "192.0.2.1"},
    "POST /servers/{id}/action addFloatingIp": {"address": "<floating address>"},
    "POST /servers/{id}/action removeFloatingIp": {"address": "<floating address>"},
    "POST /servers/{id}/action addSecurityGroup": {"name": "<lone group>"},
    "POST /servers/{id}/action removeSecurityGroup": {"name": "<added group>"},
    "POST /servers/{id}/action os-resetState": {"state": "active"},
    "POST /servers/{id}/action os-getConsoleOutput": {},
    "POST /servers/{id}/action os-getVNCConsole": {"type": "novnc"},
    "POST /servers/{id}/action os-getSPICEConsole": {"type": "spice-html5"},
    "POST /servers/{id}/action os-getSerialConsole": {"type": "serial"},
    "POST /servers/{server_id}/remote-consoles": {"remote_console": {"protocol": "vnc", "type": "novnc"}},
}  # fmt: skip
MAY_BE_BUSY = (
    *_MOVES,
    "os-start",
    "os-stop",
    "reboot",
    "pause",
    "unpause",
    "suspend",
    "resume",
    "rescue",
    "unrescue",
    "os-migrateLive",
    "os-migrateLive (host)",
    "rebuild",
    "createImage",
    "createBackup",
    "changePassword",
    "trigger_crash_dump",
    "restore",
    "os-getConsoleOutput",
)
"""Actions that answer 409 while another action is under way on the same server."""
REFUSALS = dict.fromkeys((path + name for path in (_ACTION, _OLD_ACTION) for name in MAY_BE_BUSY), 409) | {
    "DELETE /os-services/{id}": 409,
    "DELETE /servers/{server_id}/migrations/{id}": 409,
    "POST /servers/{server_id}/migrations/{id}/action force_complete": 409,
    "POST /servers/{id}/action evacuate": 400,
    "POST /servers/{id}/action migrate (to a host)": 400,
    **dict.fromkeys((f"GET /os-hosts/{{id}}/{action}" for action in ("reboot", "shutdown", "startup")), 501),
    "POST /servers/{id}/action rebuild (trusted certificates)": 409,
    "POST /servers/{id}/action os-getSPICEConsole": 400,
    "GET /os-console-auth-tokens/{id}": 404,
    "POST /servers/{id}/action removeFixedIp": 400,
    "POST /servers/{id}/action addFloatingIp": 400,
    "POST /servers/{id}/action removeFloatingIp": 409,
    "POST /servers/{server_id}/shares": 409,
    "DELETE /servers/{server_id}/shares/{id}": 409,
    "GET /os-baremetal-nodes": 404,
    "GET /os-baremetal-nodes/{id}": 404,
    "PUT /servers/{server_id}/os-volume_attachments/{id} (another volume)": 409,
}

EXAMPLES = Examples(
    "/compute/v2.1",
    THINGS,
    PATHS,
    BODIES,
    REFUSALS,
    versions=VERSIONS,
    ends={
        "POST /os-aggregates/{id}/action remove_host": "aggregated host",
        "POST /flavors/{id}/action removeTenantAccess": "tenant",
        "POST /servers/{id}/action removeSecurityGroup": "added group",
        "POST /servers/{id}/action forceDelete": "server",
    },
)
