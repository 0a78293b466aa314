"""The differences from Cinder that docs/compatibility/cinder.md lists."""

from tests.differential.services.definition import Known

_DEFAULTS, _SERVER_ERRORS = "Default type and quotas", "Requests that fail in Cinder"
_MODES, _UNSERVED = "Access mode of a connection", "Paths that are not served"

KNOWN = (
    Known(
        _DEFAULTS,
        r"GET /types/default|POST /volumes {\"volume\": {\"size\": 1}}",
        r"body\.volume(_type)?\.\w+",
        "one|None",
    ),
    Known(_DEFAULTS, r"quotas\.set: .*GET /os-quota-sets", r"body\.quota_set\.(volumes|snapshots)", "100", "10"),
    Known(
        "Extra specs that no back end has",
        r"types\.update_and_delete: .*/detail",
        r"body\.volumes\.\*\.status",
        "error",
        "available",
    ),
    Known("Reset to `attached`", r'"os-reset_status": {"attach_status": "attached"}', "status", "202", "400"),
    Known(_SERVER_ERRORS, r'reserve_and_attach: .*"os-attach"', "status", "500", "202"),
    Known(_SERVER_ERRORS, r'PUT /attachments/.*{"connector": {"ip"', "status", "500", "400"),
    Known(
        _MODES, r"os-initialize_connection.*enforce_multipath", r"body\.connection_info\.data\.access_mode", "rw", "ro"
    ),
    Known(
        _MODES,
        r"attachments\.steps: member (POST|PUT|GET)",
        r"body\.attachment\.connection_info\.access_mode",
        "rw",
        "ro",
    ),
    Known(
        "`attached_mode` after one of two detachments",
        "several_attachments: ",
        r"body\.volume\.metadata\.attached_mode",
        "<missing>",
    ),
    Known("Filter `status` of attachments", r"GET /attachments\?status=", r"body\.attachments\.ids", r"\[\]"),
    Known("Unknown marker in a list of types", r"GET /types\?.*marker=0{8}", "status", "200", "404"),
    Known("Metadata with an entity tag", r"metadata_conditions: .*/metadata.* @3\.15", "body", r'None|{"metadata".*'),
    Known(_UNSERVED, r"GET /group(s|_snapshots)/detail$", "status", "404", "200"),
    Known(_UNSERVED, "GET /unknown", "body", ".*'title'.*"),
)
