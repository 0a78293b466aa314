"""Examples of the operations that are not on servers."""

from functools import partial

from kilonova.http.versions import Since
from tests.differential.cases import UNKNOWN, Request
from tests.differential.example import Example
from tests.differential.resources import PUBLIC_KEY

_admin = partial(Example, user="admin")
_PAGE = {"limit": "1", "offset": "1"}
_F, _A = "/flavors/<flavor>", "/os-aggregates/<aggregate>"
_flavor = partial(_admin, changes=("flavors",))
_ACCESS = (Request("GET", f"{_F}/os-flavor-access", user="admin"),)
_SPEC = {"hw:cpu_policy": "dedicated"}
_FLAVOR_FILTERS = {
    "limit": "2", "marker": "2", "is_public": "None", "minRam": "512", "minDisk": "20", "sort_key": "name",
    "sort_dir": "desc", "name": "m1.n",
}  # fmt: skip
FLAVORS = (
    Example("GET /flavors", query=_FLAVOR_FILTERS, given=("flavor",)),
    Example("GET /flavors/detail", query=_FLAVOR_FILTERS, given=("extra spec",)),
    Example("GET /flavors/{id}", _F, given=("flavor access", "extra spec")),
    _admin("GET /flavors/{id}/os-flavor-access", f"{_F}/os-flavor-access", given=("flavor access",)),
    _admin("GET /flavors/{flavor_id}/os-extra_specs", f"{_F}/os-extra_specs", given=("extra spec",)),
    _admin("GET /flavors/{flavor_id}/os-extra_specs/{id}", f"{_F}/os-extra_specs/<extra spec>"),
    _flavor(
        "POST /flavors", body={"flavor": {"name": "Big", "ram": 64, "vcpus": 1, "disk": 1}},
        optional={"flavor": {
            "id": "Big-1", "OS-FLV-EXT-DATA:ephemeral": 1, "swap": 1, "rxtx_factor": 2.0, "description": "Some text",
            "os-flavor-access:is_public": False,
        }},
    ),
    _flavor("PUT /flavors/{id}", _F, {"flavor": {"description": "Some text"}}),
    _flavor("DELETE /flavors/{id}", _F),
    _flavor("POST /flavors/{id}/action addTenantAccess", f"{_F}/action", {"tenant": "<project>"}, then=_ACCESS),
    _flavor(
        "POST /flavors/{id}/action removeTenantAccess", f"{_F}/action", {"tenant": "<project>"},
        given=("flavor access",), then=_ACCESS,
    ),
    _flavor("POST /flavors/{flavor_id}/os-extra_specs", f"{_F}/os-extra_specs", {"extra_specs": _SPEC}),
    _flavor(
        "POST /flavors/{flavor_id}/os-extra_specs", f"{_F}/os-extra_specs", {"extra_specs": {"Key": "Value"}},
        only=("extra_specs",),
    ),
    _flavor("PUT /flavors/{flavor_id}/os-extra_specs/{id}", f"{_F}/os-extra_specs/<extra spec>", _SPEC),
    _flavor("DELETE /flavors/{flavor_id}/os-extra_specs/{id}", f"{_F}/os-extra_specs/<extra spec>"),
)  # fmt: skip

_keypair = partial(Example, changes=("keypairs",))
_KEY, _OWNER = {"name": "<new>", "public_key": PUBLIC_KEY}, {"user_id": "<member>"}
_group = partial(Example, changes=("server groups",))
_GROUPS = ({"name": "Apart", "policies": ["anti-affinity"]}, {"name": "Apart", "policy": "anti-affinity"})
KEYS_AND_GROUPS = (
    Example("GET /os-keypairs", query=_OWNER | {"limit": "1", "marker": "<key>"}, given=("key", "second key")),
    Example("GET /os-keypairs/{id}", "/os-keypairs/<key>", query=_OWNER),
    _keypair("DELETE /os-keypairs/{id}", "/os-keypairs/<key>", query=_OWNER),
    _keypair("POST /os-keypairs", body={"keypair": _KEY}, optional={"keypair": _OWNER | {"type": "ssh"}}),
    _keypair("POST /os-keypairs", body={"keypair": _KEY | {"name": "Key 1"}}, only=("keypair", "name")),
    Example("GET /os-server-groups", query=_PAGE, given=("grouped server",)),
    Example("GET /os-server-groups", query={"all_projects": "True"}, only=(), given=("grouped server",)),
    Example("GET /os-server-groups/{id}", "/os-server-groups/<server group>", given=("grouped server",)),
    _group("DELETE /os-server-groups/{id}", "/os-server-groups/<server group>"),
    _group(
        "POST /os-server-groups", body=Since({"server_group": _GROUPS[0]}, ("2.64", {"server_group": _GROUPS[1]})),
        optional={"server_group": {"rules": {"max_server_per_host": 2}}},
    ),
)  # fmt: skip

_aggregate = partial(_admin, changes=("aggregates",))
_ZONE = {"aggregate": {"availability_zone": "East"}}
_SERVICE, _HOST = "/os-services/<service>", {"host": "sim-0003", "binary": "nova-compute"}
_service = partial(
    _admin,
    then=(Request("GET", "/os-services?host=sim-0003", user="admin"),),
    undo=(Request("PUT", _SERVICE, {"status": "enabled", "forced_down": False}, user="admin"),),
)
_HYPERVISORS = {"limit": "3", "marker": UNKNOWN, "hypervisor_hostname_pattern": "sim-0002", "with_servers": "True"}
_hypervisor = partial(_admin, given=("reported server",))
HOSTS = (
    _admin("GET /os-aggregates", given=("aggregated host",)),
    _admin("GET /os-aggregates/{id}", _A, given=("aggregated host",)),
    _aggregate("POST /os-aggregates", body={"aggregate": {"name": "Rack"}}, optional=_ZONE),
    _aggregate("PUT /os-aggregates/{id}", _A, {"aggregate": {"name": "Row"}}, _ZONE),
    _aggregate("DELETE /os-aggregates/{id}", _A),
    _aggregate("POST /os-aggregates/{id}/action add_host", f"{_A}/action", {"host": "sim-0003"}),
    _aggregate("POST /os-aggregates/{id}/action remove_host", f"{_A}/action", {"host": "<aggregated host>"}),
    _aggregate("POST /os-aggregates/{id}/action set_metadata", f"{_A}/action", {"metadata": {"Key": "Value"}}),
    _aggregate("POST /os-aggregates/{id}/images", f"{_A}/images", {"cache": [{"id": "<image>"}]}, undo=()),
    Example("GET /os-availability-zone"),
    _admin("GET /os-availability-zone/detail"),
    _admin("GET /os-services", query=_HOST),
    _service(
        "PUT /os-services/{id}", _SERVICE, {"status": "disabled"}, {"disabled_reason": "Repair", "forced_down": True},
        when="2.53",
    ),
    *(
        _service("PUT /os-services/{id}", f"/os-services/{verb}", _HOST | fields, when="-2.52")
        for verb, fields in (
            ("enable", {}), ("disable", {}), ("disable-log-reason", {"disabled_reason": "Repair"}),
            ("force-down", {"forced_down": True}),
        )
    ),
    _service("PUT /os-hosts/{id}", "/os-hosts/sim-0003", {"status": "enable"}, {"maintenance_mode": "disable"}),
    _admin("GET /os-hosts", query={"zone": "nova"}),
    *(
        _admin(f"GET /os-hosts/{{id}}/{verb}", f"/os-hosts/sim-0003/{verb}")
        for verb in ("reboot", "shutdown", "startup")
    ),
    _hypervisor("GET /os-hosts/{id}", "/os-hosts/sim-0001"),
    # The only service that can be tried is one whose servers prevent its deletion.
    _hypervisor("DELETE /os-services/{id}", "/os-services/<first service>", when="2.53"),
    _hypervisor("GET /os-hypervisors", query=_HYPERVISORS),
    _hypervisor("GET /os-hypervisors/detail", query=_HYPERVISORS),
    _hypervisor("GET /os-hypervisors/statistics"),
    _hypervisor(
        "GET /os-hypervisors/{id}", "/os-hypervisors/<hypervisor>", query={"with_servers": "True"}, when="2.53",
    ),
    _hypervisor("GET /os-hypervisors/{id}", "/os-hypervisors/<numbered hypervisor>", when="-2.52"),
    _hypervisor("GET /os-hypervisors/{id}/uptime", "/os-hypervisors/<hypervisor>/uptime", when="2.53"),
    _hypervisor("GET /os-hypervisors/{id}/search", "/os-hypervisors/sim-000/search"),
    _hypervisor("GET /os-hypervisors/{id}/servers", "/os-hypervisors/sim-0001/servers"),
    _admin("GET /os-instance_usage_audit_log"),
    _admin("GET /os-instance_usage_audit_log/{id}", "/os-instance_usage_audit_log/2026-03-01%2000:00:00"),
    _admin("GET /os-migrations", given=("migrated server",), query={
        "host": "sim-0002", "instance_uuid": "<migrated server>", "source_compute": "sim-0001", "status": "confirmed",
        "migration_type": "migration", "user_id": "<admin>", "project_id": "<project>", "hidden": "False", "limit": "1",
        "marker": UNKNOWN, "changes-since": "2000-01-01T00:00:00Z", "changes-before": "2100-01-01T00:00:00Z",
    }),
)  # fmt: skip

_Q, _CLASS, _USER = "/os-quota-sets/<project>", "/os-quota-class-sets/<new>", {"user_id": "<member>"}
_LIMITS = dict.fromkeys((
    "cores", "key_pairs", "metadata_items", "ram", "server_groups", "server_group_members", "fixed_ips", "floating_ips",
    "security_groups", "security_group_rules", "injected_files", "injected_file_content_bytes",
    "injected_file_path_bytes",
), 5)  # fmt: skip
_quota = partial(_admin, then=(Request("GET", _Q, version="2.35"),), undo=(Request("DELETE", _Q, user="admin"),))
_PERIOD = {"start": "2000-01-01T00:00:00", "limit": "9", "marker": UNKNOWN}
_END = {"end": "2000-02-01T00:00:00"}
QUOTAS = (
    Example("GET /limits", query={"tenant_id": "<other project>"}, given=("grouped server",)),
    Example("GET /os-quota-sets/{id}", _Q, query=_USER, given=("grouped server",)),
    Example("GET /os-quota-sets/{id}/detail", f"{_Q}/detail", query=_USER, given=("grouped server",)),
    Example("GET /os-quota-sets/{id}/defaults", f"{_Q}/defaults"),
    _quota(
        "PUT /os-quota-sets/{id}", _Q, {"quota_set": {"instances": 5}}, {"quota_set": _LIMITS | {"force": True}},
        query=_USER,
    ),
    _quota("DELETE /os-quota-sets/{id}", _Q, query=_USER),
    _admin("GET /os-quota-class-sets/{id}", "/os-quota-class-sets/default"),
    _admin(
        "PUT /os-quota-class-sets/{id}", _CLASS, {"quota_class_set": {"instances": 5}}, {"quota_class_set": _LIMITS},
        then=(Request("GET", _CLASS, version="2.35", user="admin"),), undo=(),
    ),
    _admin(
        "GET /os-simple-tenant-usage", "/os-simple-tenant-usage?start=<start>", given=("start", "server", "middle"),
        query={"detailed": "1"},
    ),
    # Only a period in the past is free of the servers of earlier cases.
    _admin("GET /os-simple-tenant-usage", only=(), query=_END),
    _admin("GET /os-simple-tenant-usage", f"/os-simple-tenant-usage?end={_END['end']}", only=(), query=_PERIOD),
    Example(
        "GET /os-simple-tenant-usage/{id}", "/os-simple-tenant-usage/<project>?start=<start>",
        given=("start", "server", "middle"),
    ),
    Example(
        "GET /os-simple-tenant-usage/{id}", "/os-simple-tenant-usage/<other project>", only=(), query=_PERIOD | _END,
        user="other",
    ),
)  # fmt: skip

_I, _G = "/images/<own image>", "/os-security-groups/<security group>"
_IMAGE_FILTERS = {
    "limit": "9", "marker": UNKNOWN, "name": "own", "status": "ACTIVE", "changes-since": "2100-01-01T00:00:00Z",
    "server": UNKNOWN, "type": "snapshot", "minRam": "32", "minDisk": "1", "offset": "1", "page_size": "1",
}  # fmt: skip
_image = partial(Example, changes=("images",))
_security = partial(Example, changes=("security groups",))
_SECURITY_GROUP = {"security_group": {"name": "Mail", "description": "Some text"}}
_RULE = {"parent_group_id": "<security group>", "ip_protocol": "tcp", "from_port": 22, "to_port": 80}
_NAMES = {"display_name": "Data", "display_description": "Some text"}
_VOLUME = _NAMES | {
    "volume_type": "__DEFAULT__", "availability_zone": "nova", "snapshot_id": "<snapshot>",
    "metadata": {"Key": "Value"},
}  # fmt: skip
PROXIES = (
    Example("GET /images", query=_IMAGE_FILTERS, given=("own image",)),
    Example("GET /images/detail", query=_IMAGE_FILTERS, given=("own image",)),
    Example("GET /images/{id}", _I),
    Example("GET /images/{image_id}/metadata", f"{_I}/metadata"),
    Example("GET /images/{image_id}/metadata/{id}", f"{_I}/metadata/Colour"),
    _image("POST /images/{image_id}/metadata", f"{_I}/metadata", {"metadata": {"Key": "Value"}}),
    _image("PUT /images/{image_id}/metadata", f"{_I}/metadata", {"metadata": {"Key": "Value"}}),
    _image("PUT /images/{image_id}/metadata/{id}", f"{_I}/metadata/Key", {"meta": {"Key": "Value"}}),
    _image("DELETE /images/{image_id}/metadata/{id}", f"{_I}/metadata/Colour"),
    _image("DELETE /images/{id}", _I),
    *(Example(f"GET {path}") for path in ("/os-networks", "/os-tenant-networks", "/os-floating-ip-pools")),
    *(Example(f"GET {path}/{{id}}", f"{path}/<network>") for path in ("/os-networks", "/os-tenant-networks")),
    Example("GET /os-floating-ips", given=("floating ip",)),
    Example("GET /os-floating-ips/{id}", "/os-floating-ips/<floating ip>"),
    Example("POST /os-floating-ips", body={"pool": "public"}, changes=("floating ips",)),
    Example("DELETE /os-floating-ips/{id}", "/os-floating-ips/<floating ip>", changes=("floating ips",)),
    # Nova takes its pages from a list in the order of the random ids, which also has the projects of earlier runs.
    Example("GET /os-security-groups", query={"limit": "9", "offset": "9"}, given=("rule",)),
    Example("GET /os-security-groups", "/os-security-groups?offset=999999", only=(), query={"all_tenants": "True"}),
    Example("GET /os-security-groups/{id}", _G, given=("rule",)),
    _security("POST /os-security-groups", body=_SECURITY_GROUP),
    _security("PUT /os-security-groups/{id}", _G, _SECURITY_GROUP),
    _security("DELETE /os-security-groups/{id}", _G),
    _security(
        "POST /os-security-group-rules", body={"security_group_rule": _RULE},
        optional={"security_group_rule": {"cidr": "2001:db8::/32", "group_id": "<security group>"}},
    ),
    _security("DELETE /os-security-group-rules/{id}", "/os-security-group-rules/<rule>"),
    *(
        Example(f"GET /os-{kind}{tail}", query=_PAGE, given=("snapshot",)) for kind in ("volumes", "snapshots")
        for tail in ("", "/detail")
    ),
    Example("GET /os-volumes/{id}", "/os-volumes/<attached volume>"),
    Example("GET /os-snapshots/{id}", "/os-snapshots/<snapshot>"),
    Example("POST /os-volumes", body={"volume": {"size": 1}}, optional={"volume": _VOLUME}, changes=("volumes",)),
    Example("DELETE /os-volumes/{id}", "/os-volumes/<volume>", changes=("volumes",)),
    Example(
        "POST /os-snapshots", body={"snapshot": {"volume_id": "<volume>"}},
        optional={"snapshot": _NAMES | {"force": True}},
        changes=("snapshots",),
    ),
    Example("DELETE /os-snapshots/{id}", "/os-snapshots/<snapshot>", changes=("snapshots",)),
    *(_admin(f"{method} /os-baremetal-nodes") for method in ("GET", "POST")),
    *(_admin(f"{method} /os-baremetal-nodes/{{id}}", "/os-baremetal-nodes/a") for method in ("GET", "DELETE")),
    *(
        _admin(f"POST /os-baremetal-nodes/{{id}}/action {verb}_interface", "/os-baremetal-nodes/a/action")
        for verb in ("add", "remove")
    ),
    Example("GET /"),
    Example("GET /versions/{id}", "/versions/v2.1"),
    Example("GET /extensions"),
    Example("GET /extensions/{id}", "/extensions/os-keypairs"),
)  # fmt: skip
