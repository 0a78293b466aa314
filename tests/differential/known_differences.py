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


_SUCCESS, _REFUSAL = "20.", "4.."
_NO_BODY = "Content type of a response without a body"
_CASE = "Letter case and trailing spaces in names and ids"
_UPPER_ID = "A server's id in upper case"
_EARLY = "Requests that Nova accepts, and that then fail"
_IGNORED = "Invalid input that Nova ignores"
_EVENTS = "Events of instance actions"
_HYPERVISOR = "Values of the hypervisor"
_HOST_ACTIONS = "Actions of `os-hosts`"
KNOWN = (
    Known("Requests for which Nova returns 500", "", "status", "500", "[24].."),
    Known("Text of error messages", "", r".*\.message|body", "<message>", "<message> … .*"),
    Known(_NO_BODY, "", "headers.content-type", "application/json", "<missing>"),
    Known(_NO_BODY, "", "headers.content-type", "text/html; charset=UTF-8", "application/json"),
    Known(_CASE, "in upper case|in another case|flavorRef padded", "status", _SUCCESS, "40[04]"),
    Known(
        _CASE,
        r"^GET /(servers|os-keypairs): \?(image|image_ref|user_id|uuid|vm_state|host|node|.*tags.*) in another case",
        "body.(servers.ids|keypairs)",
    ),
    Known(_CASE, "^GET /os-migrations: .* in another case", "body.migrations.ids"),
    Known(_CASE, r"^GET /os-quota-sets/{id}/detail: \?user_id in another case", ".*in_use"),
    Known(_CASE, "^PUT /os-quota-class-sets/{id}: <new> in upper case", "state.then.*"),
    Known(
        _UPPER_ID,
        r"^GET /servers/{server_id}/os-interface/{id}: <networked server> in upper",
        "status",
        "404",
        "200",
    ),
    Known(_UPPER_ID, "^PUT /servers/{server_id}/tags/{id}: <server> in upper", "headers.location"),
    Known(
        "Characters outside Latin-1 in a path",
        "defaults: <project> outside Latin-1",
        "body.quota_set.id",
        kilonova="雲",
    ),
    Known("`OPTIONS`, and an empty path segment", "^protocol (OPTIONS|GET /flavors//42)", "status", "200", "404"),
    Known("A repeated query parameter in a `next` link", r"\?limit repeated", r"body\.\w+_links.\*.href"),
    Known(
        "Links in a response to a query that contains the project's id",
        r"\?.*=.*<project>",
        r".*links.\*.href",
        ".*/<project>/.*",
    ),
    Known("The server filter `description`", r"\?description[= ]", "body.servers.ids"),
    Known(
        "`limit` and `offset` of volume attachments",
        r"os-volume_attachments: \?(limit|offset)",
        r"body.volumeAttachments(\.ids)?",
    ),
    Known("`GET /limits` with an empty `tenant_id`", r"^GET /limits: \?tenant_id empty", ".*Used", "0"),
    Known("Tags and shares of another project's server", "/(tags|shares).* as other", "status", "403", "404"),
    Known(_IGNORED, "remote_console.protocol = 'serial'", "status", "200", "400"),
    Known(_IGNORED, r"^GET /os-migrations: \?hidden", "status", "200", "400"),
    Known(
        "`return_reservation_id` as a word for false",
        "return_reservation_id = 'Off'",
        "body.*|headers.location|state.action",
    ),
    Known(_IGNORED, "v2.1.destination_type absent", "status", "202", "400"),
    Known(
        "Metadata of a volume that is created for a server",
        "",
        r"state.volumes.\*.metadata.kilonova_device",
        "<missing>",
    ),
    Known("Power state of a suspended server", "suspend", r".*\.OS-EXT-STS:power_state", "4", "7"),
    Known(_HYPERVISOR, "^stopped: open a console", "status", "200", "409"),
    Known(_HYPERVISOR, "", r"state.images.\*.(disk_format|os_hash_value|size|virtual_size|stores)"),
    Known(
        "Properties of a snapshot",
        "",
        r"state.images.\*.(boot_roles|owner_(user|project)_name|old_vm_state)",
        kilonova="<missing>",
    ),
    Known(
        _EVENTS,
        '"shelve"|"os-migrateLive"|^stopped: rebuild|^offloaded: (forceDelete|delete)',
        "state.action.events.*",
    ),
    Known("Evacuation of a server without a host", "^(offloaded|unscheduled): evacuate", "status", "400", "409"),
    Known(
        "`os-resetState` of an offloaded server",
        "^offloaded: os-resetState",
        r"state.servers.\*.(.*vm_state|status|progress)",
    ),
    Known(_EARLY, "^an external network", "status", "202", "403"),
    Known(_EVENTS, "^evacuate from a host that is down @2.(67|95)", "state.action.events"),
    Known(_HYPERVISOR, "/diagnostics", r"body\..*", "(?!<missing>).*", "(?!<missing>).*"),
    Known(_HYPERVISOR, "/diagnostics", r"body\.vnet1_.*", kilonova="<missing>"),
    Known(_HYPERVISOR, "/os-console-auth-tokens/", r"body.console.(host|port|internal_access_path)"),
    Known(_HYPERVISOR, "^GET /os-hypervisors", r".*\.(uptime|disk_available_least)"),
    Known(_HYPERVISOR, "^GET /os-hypervisors/{id}/uptime", "status", "501", "200"),
    Known(_HOST_ACTIONS, "/os-hosts/{id}(/|: maintenance_mode)", "status", "200|500", "501"),
    Known(_HOST_ACTIONS, "^PUT /os-hosts/{id}: status", r"state.then.*\.status", "enabled", "disabled"),
    Known(
        "Console URLs of `kilonova up`",
        "",
        r"body.(remote_)?console.url",
        ".*token.*<uuid>",
        "(<compute>|ws://127.0.0.1:8774)/console/.*<uuid>",
    ),
)


def find_unlisted(differences):
    return [found for found in differences if not any(known.matches(found) for known in KNOWN)]
