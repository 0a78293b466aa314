"""Policy rules of the volume service, with Cinder's rule names and defaults.

Only administrators see other projects' volumes; other callers get 404 for them regardless of the rule.
"""

from __future__ import annotations

from kilonova.embedded.resource.definition import WRITERS
from kilonova.embedded.resource.policy import RolePolicy
from kilonova.embedded.volumes.errors import NotAllowed

ADMINS, MEMBERS = "admin_api", "volume_extension:volume_type_access"
_ACTION, _ADMIN_ACTION = "volume_extension:volume_actions", "volume_extension:volume_admin_actions"
_READ = (
    "volume:get_all", "volume:get_all_snapshots", "volume_extension:type_get_all", "volume_extension:type_get",
    "volume_extension:types_extra_specs:index", "volume_extension:quotas:show", f"{_ACTION}:os-show_image_metadata",
    "backup:get_all", "group:get_all", "group:get_all_group_snapshots", "volume:get_all_transfers", "message:get_all",
)  # fmt: skip
_WRITE = (
    MEMBERS, "volume:create",
    "volume:update", "volume:delete", "volumes:update_metadata", "snapshots:update_metadata",
    "volume:reimage", "volume:create_snapshot", "volume:update_snapshot", "volume:delete_snapshot",
    "volume:attachment_create", "volume:attachment_update", "volume:attachment_complete", "volume:attachment_delete",
    "snapshot_extension:snapshot_actions:update_snapshot_status", f"{_ACTION}:upload_image",
    *(f"{_ACTION}:os-{name}" for name in (
        "set_bootable", "update_readonly_flag", "extend", "reserve", "unreserve", "begin_detaching", "roll_detaching",
        "attach", "detach", "retype", "initialize_connection", "terminate_connection",
        "set_image_metadata", "unset_image_metadata")),
)  # fmt: skip
_ADMINISTER = (
    ADMINS, "volume:force_delete", f"{_ACTION}:os-force_detach", f"{_ACTION}:os-reset_status",
    f"{_ACTION}:upload_public", f"{_ADMIN_ACTION}:migrate_volume", f"{_ADMIN_ACTION}:migrate_volume_completion",
    "scheduler_extension:scheduler_stats:get_pools", f"{_ADMIN_ACTION}:force_delete",
    "volume_extension:snapshot_admin_actions:reset_status",
    "volume_extension:snapshot_admin_actions:force_delete", "volume_extension:type_create",
    "volume_extension:type_update", "volume_extension:type_delete", "volume_extension:types_extra_specs",
    "volume_extension:services:index", "volume_extension:quotas:update", "volume_extension:quotas:delete",
    "volume_extension:quota_classes:get", "volume_extension:quota_classes:update",
    "volume_extension:qos_specs_manage:get_all",
    *(f"volume_extension:volume_type_encryption:{name}" for name in ("get", "create", "update", "delete")),
    *(f"volume_extension:volume_type_access:{name}" for name in (
        "get_all_for_type", "addProjectAccess", "removeProjectAccess")),
)  # fmt: skip
POLICY = RolePolicy(
    dict.fromkeys(_READ, WRITERS | {"reader"})
    | dict.fromkeys(_WRITE, WRITERS)
    | dict.fromkeys(_ADMINISTER, frozenset(("admin",))),
    NotAllowed,
)
