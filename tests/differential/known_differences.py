"""The differences from Nova that docs/compatibility/nova.md lists, and how to recognize them."""

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class Known:
    """A listed difference. Several entries may have one title, which is the first cell of a row on the page.

    The other fields are regular expressions. case: is searched in the case's label and its request. path, nova,
    kilonova: match the whole of `Difference.path` and of the two values as text.
    """

    title: str
    case: str
    path: str
    nova: str = ".*"
    kilonova: str = ".*"

    def matches(self, difference):
        values = (difference.path, difference.nova, difference.kilonova)
        return all(
            re.fullmatch(pattern, str(value), re.DOTALL)
            for pattern, value in zip((self.path, self.nova, self.kilonova), values, strict=True)
        ) and bool(re.search(self.case, f"{difference.case.label} {difference.request}"))


_NO_BODY = "Content type of a response without a body"
_CASE = "Letter case and trailing spaces in names and ids"
_UPPER_ID = "An id in upper case"
_EARLY = "Requests that Nova accepts, and that then fail"
_IGNORED = "Invalid input that Nova ignores"
_EVENTS = "Events of instance actions"
_HYPERVISOR = "Values of the hypervisor"
_HOST_ACTIONS = "Actions of `os-hosts`"
_FALSE = "A word for false as `return_reservation_id` or an attachment's `delete_on_termination`"
_IMAGE_METADATA = "Changing an image's metadata through the Compute API"
_STORAGE = "Live migration without block migration"
_METADATA_HEADERS = "Headers of the metadata API"
# In the order of the page.
KNOWN = (
    Known("Requests for which Nova returns 500", "", "status", "500", "[24].."),
    Known(
        _FALSE,
        "return_reservation_id = 'Off'",
        "body.*|headers.location|state.action",
    ),
    Known(_FALSE, "volumeAttachment.delete_on_termination = 'Off'", "state.*delete_on_termination", "True", "False"),
    Known("The server filter `description`", r"\?description[= ]", "body.servers.ids"),
    Known(
        "`limit` and `offset` of volume attachments",
        r"os-volume_attachments: \?(limit|offset)",
        r"body.volumeAttachments(\.ids)?",
    ),
    Known("A repeated query parameter in a `next` link", r"\?limit repeated", r"body\.\w+_links.\*.href"),
    Known(
        "Links in a response to a query that contains the project's id",
        r"\?.*=.*<project>",
        r".*links.\*.href",
        ".*/<project>/.*",
    ),
    Known("`GET /limits` with an empty `tenant_id`", r"^GET /limits: \?tenant_id empty", ".*Used", "0"),
    Known(
        _UPPER_ID,
        r"^GET /servers/{server_id}/os-interface/{id}: <networked server> in upper",
        "status",
        "404",
        "200",
    ),
    Known(_UPPER_ID, "^PUT /servers/{server_id}/tags/{id}: <server> in upper", "headers.location"),
    Known(_UPPER_ID, "os-interface: <server> in upper case", "status", "404", "200"),
    Known(_UPPER_ID, "^PUT .*os-volume_attachments/{id}: <attached volume> in upper case", "status", "403", "202"),
    Known(
        "Characters outside Latin-1 in a path",
        "defaults: <project> outside Latin-1",
        "body.quota_set.id",
        kilonova="雲",
    ),
    Known(_IMAGE_METADATA, "/images/{image_id}/metadata", "state.images.*visibility", "private", "shared"),
    Known(_IMAGE_METADATA, "^PUT /images/{image_id}/metadata: metadata with a key padded", "body.metadata. ?Key ?"),
    Known("Evacuation of a server without a host", "^(offloaded|unscheduled): evacuate", "status", "400", "409"),
    Known(
        "`os-resetState` of an offloaded server",
        "^offloaded: os-resetState",
        r"state.servers.\*.(.*vm_state|status|progress)",
    ),
    Known("Removing a floating IP that is not associated", "^a floating IP .*removeFloatingIp", "status", "403", "409"),
    Known("`local-ipv4` of a server without ports", "^metadata: .*/local-ipv4 .*<server>", "body", kilonova="None"),
    Known("A legacy mapping of a volume with `no_device`", r"block_device_mapping\.0\.no_device", "state.*"),
    Known(_EARLY, "server.block_device_mapping repeated", "status", "202", "400"),
    Known(
        "Deleted servers in a list",
        r"detail\?changes-before",
        r"body.servers.\*.(host_status|metadata.*|tags|.*task_state)",
    ),
    Known(
        "Removing a floating IP that is not associated",
        "removeFloatingIp: <networked server> (unknown|outside)",
        "status",
        "409",
        "404",
    ),
    Known(_UPPER_ID, "removeFloatingIp: <networked server> in upper case", "status", "409", "202"),
    Known("A mapping with an empty `connection_info`", r"\.connection_info empty", "state.*"),
    Known("`GET /v2/versions/v2.1`", "^GET /versions/{id}: valid under /v2", "body.version.*"),
    Known("`OPTIONS`, and an empty path segment", "^protocol (OPTIONS|GET /flavors//42)", "status", "200", "404"),
    Known(_NO_BODY, "", "headers.content-type", "application/json", "<missing>"),
    Known(_NO_BODY, "", "headers.content-type", "text/html; charset=UTF-8", "application/json"),
    Known("Text of error messages", "", r".*\.message|body", "<message>", "<message> … .*"),
    Known(_CASE, "in upper case|in another case|flavorRef padded", "status", "20.", "40[04]"),
    Known(
        _CASE,
        r"^GET /(servers|os-keypairs): \?(image|image_ref|user_id|uuid|vm_state|host|node|.*tags.*) in another case",
        "body.(servers.ids|keypairs)",
    ),
    Known(_CASE, "^GET /os-migrations: .* in another case", "body.migrations.ids"),
    Known(_CASE, r"^GET /os-quota-sets/{id}/detail: \?user_id in another case", ".*in_use"),
    Known(_CASE, "^PUT /os-quota-class-sets/{id}: <new> in upper case", "state.then.*"),
    Known(_CASE, r"^GET /images.*: \?name in another case", "body.images.ids"),
    Known(_CASE, "evacuate: host in another case", "status", "400", "404"),
    Known(_CASE, "^metadata: headers .*<SERVER>", "status", "200", "404"),
    Known(_IGNORED, "remote_console.protocol = 'serial'", "status", "200", "400"),
    Known(_IGNORED, r"^GET /os-migrations: \?hidden", "status", "200", "400"),
    Known(_IGNORED, "v2.1.destination_type absent", "status", "202", "400"),
    Known(_IGNORED, r"^GET /images.*: \?(minRam|minDisk|offset)", "status", "200", "400"),
    Known(_IGNORED, "security_group_rule.(from|to)_port as a fraction", "status", "200", "400"),
    Known(_IGNORED, "unshelve: (availability_zone|host) empty", "status", "202", "400"),
    Known(_EARLY, "addFixedIp: networkId (unknown|as a number)", "status", "202", "400"),
    Known(_EARLY, "^DELETE .*os-interface/{id}: <attached port> (unknown|outside)", "status", "202", "404"),
    Known(_EARLY, "^an external network", "status", "202", "403"),
    Known("Tags and shares of another project's server", "/(tags|shares).* as other", "status", "403", "404"),
    Known(
        _EVENTS,
        '"shelve"|"os-migrateLive"|^stopped: rebuild|^(offloaded|unscheduled): (forceDelete|delete)',
        "state.action.events.*",
    ),
    Known(_EVENTS, '^sequence .*"(rebuild|revertResize)"', "state.action.events", ".*compute_stop_instance.*"),
    Known(_EVENTS, "^evacuate from a host that is down @2.(67|95)", "state.action.events"),
    Known("A rebuild with `preserve_ephemeral`", "preserve_ephemeral = (True|'yes')", "state.*"),
    Known("A mapping with an id that does not fit its source", r"v2\.1\.(volume|image)_id", "status", "202", "400"),
    Known("A mapping with a `connection_info`", r"\.connection_info (outside|of length)", "status", "202", "400"),
    Known("Power state of a suspended server", "suspend|^sequence", r".*\.OS-EXT-STS:power_state", "4", "7"),
    Known(
        "Properties of a snapshot",
        "",
        r"state.images.\*.(boot_roles|owner_(user|project)_name|old_vm_state|locked_reason)",
        kilonova="<missing>",
    ),
    Known(
        "Snapshot of a volume-backed server",
        "^volume backed: createImage",
        r"state.images.\*.(base_image_ref|image_type|instance_uuid|min_disk|user_id)",
    ),
    Known(
        "Metadata of a volume that is created for a server",
        "",
        r"state.volumes.\*.metadata.kilonova_device",
        "<missing>",
    ),
    Known(_METADATA_HEADERS, "^metadata", "headers.x-openstack-request-id", "<missing>"),
    Known(
        _METADATA_HEADERS,
        "^metadata: .*network_data.json",
        "headers.content-type",
        "text/plain.*",
        "application/json",
    ),
    Known(_METADATA_HEADERS, "^metadata", "headers.content-type", "text/html.*", "text/plain.*"),
    Known("Ids in the EC2 metadata", "^metadata: .*/(ami-id|ami-manifest-path|instance-id) ", "body"),
    Known("`os-getRDPConsole`", "os-getRDPConsole", "status", "400", "410"),
    Known(
        "Console URLs of `kilonova up`",
        "",
        r"body.(remote_)?console.url",
        ".*token.*<uuid>",
        "(<compute>|ws://127.0.0.1:8774)/console/.*<uuid>",
    ),
    Known(_HYPERVISOR, "^stopped: open a console", "status", "200", "409"),
    Known(_HYPERVISOR, "", r"state.images.\*.(disk_format|os_hash_value|size|virtual_size|stores)"),
    Known(_HYPERVISOR, "os-getConsoleOutput: length", "body.output", "<str>", ""),
    Known(_HYPERVISOR, "/diagnostics", r"body\..*", "(?!<missing>).*", "(?!<missing>).*"),
    Known(_HYPERVISOR, "/diagnostics", r"body\.vnet1_.*", kilonova="<missing>"),
    Known(_HYPERVISOR, "/os-console-auth-tokens/", r"body.console.(host|port|internal_access_path)"),
    Known(_HYPERVISOR, "^GET /os-hypervisors", r".*\.(uptime|disk_available_least)"),
    Known(_HYPERVISOR, "^GET /os-hypervisors/{id}/uptime", "status", "501", "200"),
    Known(_STORAGE, "block_migration = (False|'Off')", "status", "202", "400"),
    Known(_STORAGE, "block_migration = (False|'Off')", "state.*"),
    Known(_HOST_ACTIONS, "/os-hosts/{id}(/|: maintenance_mode)", "status", "200|500", "501"),
    Known(_HOST_ACTIONS, "^PUT /os-hosts/{id}: status", r"state.then.*\.status", "enabled", "disabled"),
    Known(
        "A chosen fixed IP on another project's shared network",
        "FixedIp: valid.* as member|^a fixed IP on a shared",
        "state.*",
    ),
)


def find_unlisted(differences, listed=KNOWN):
    return [found for found in differences if not any(known.matches(found) for known in listed)]
