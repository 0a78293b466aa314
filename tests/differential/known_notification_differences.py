"""The differences in notifications that docs/compatibility/nova.md lists, and how to recognize them."""

from tests.differential.known_differences import Known

_TASKS = "Intermediate task states"
_MOMENT = "Fields of a server during an action"
_LAZY = "Fields that Nova has not loaded"
_REQUEST = "Fields of a scheduling request"
_FAILURES = "Notifications of failures"
_PUBLISHER = "Publisher"
_LEGACY = "Unversioned fields about images"
_ONLY_NOVA = "((rebuild_)?block_device_mapping|reboot_(pending|started)(_hard)?|image_snapshot|image_pending_upload)"
_TASK_FIELD = "(task_state|state_description)"
_OLD = r"(state_update\.)?old_"
_SPEC = r"(scheduler.select_destinations.\w+|compute_task.\w+.error.request_spec)"


def _known(title, case, path, nova=".*", kilonova=".*"):
    """Return an entry for both formats. case: the beginning of a label."""
    return Known(title, f"^notifications: ({case})", rf"(un)?versioned\.({path})", nova, kilonova)


def _missing(title, case, event):
    return _known(title, case, event, "sent", "<missing>")


def _extra(title, case, event):
    return _known(title, case, event, "<missing>", "sent")


_CREATE = "create|server groups"
KNOWN_IN_NOTIFICATIONS = (
    _missing(_TASKS, f"{_CREATE}|reboot|snapshot|rebuild", rf"update\(\w+,{_ONLY_NOVA}\)"),
    _missing(_TASKS, _CREATE, r"update\(building,(None|scheduling)\)"),
    _missing(_TASKS, "(delete|rebuild|rescue) fails", r"update\(error,[a-z_]+\)"),
    _extra(_TASKS, "shelve|snapshot fails", r"update\(active,(shelving_offloading|image_uploading)\)"),
    _extra(_TASKS, "rebuild .*own image", r"update\(active,None\)"),
    _known(_TASKS, "", rf".*\.({_OLD}task_state|{_TASK_FIELD})", _ONLY_NOVA),
    _known(_TASKS, _CREATE, rf"(update.*\.{_OLD}task_state|create.start.{_TASK_FIELD})", ".*", "scheduling|spawning"),
    _known(_TASKS, "shelve", rf"update.*\.{_OLD}task_state", "shelving_image_uploading"),
    _known(_TASKS, "(delete|rebuild|rescue) fails", rf"update\(error,None\).{_OLD}state", "error", "active"),
    _known(_MOMENT, _CREATE, r"(update\(building,scheduling\)|create.(start|error)).(host|node|tags)", r"None|\[\]"),
    _known(_MOMENT, "create ", r"update\(building,spawning\).ip_addresses", r"\[\]"),
    _known(_MOMENT, "create fails", r"update\(error,None\).availability_zone", "None"),
    _known(_MOMENT, "shelve", r"(update\(shelved_offloaded,\w+\)|unshelve.start).(host|node|availability_zone)"),
    _known(
        _MOMENT,
        "resize ",
        r"(update\(active,resize_(migrated|finish)\)|resize.end|(resize_finish|finish_resize).start)"
        r".(host|node|flavor.\w+|instance_\w+|memory_mb)",
    ),
    _known(
        _MOMENT, "live migration", rf"live_migration.(_?post|post.dest)(.start|(?<!dest).end).(host|node|{_TASK_FIELD})"
    ),
    _known(
        _MOMENT,
        "rebuild .*own image",
        r"(update\(active,rebuil\w+\)|exists|rebuild.(scheduled|start)).(image_.*|architecture)",
    ),
    _known(_MOMENT, "evacuate", r"update\(active,rebuild_\w+\).power_state", "pending"),
    _known(_MOMENT, "evacuate", r"(update\(active,None\)|rebuild.end).(host|node)", "sim-0001", "sim-0002"),
    _known(_MOMENT, "devices|attaching", "volume_detach.end.block_devices|interface_attach.(start|error).ip_addresses"),
    _known(_MOMENT, "", r"update\(deleted,None\).deleted_at", "None|"),
    _known(_MOMENT, "", r"(update\(deleted,None\)|(shutdown|delete).end).ip_addresses", r"\[\]"),
    _known(_MOMENT, "(delete|moves) without", r"(update\(deleted,None\)|delete.end).power_state", ".*", "pending"),
    _known(_LAZY, "flavors", "flavor.(create|delete).extra_specs", "None"),
    _known(_LAZY, "rescue", r"rescue.\w+.rescue_image_ref", "None", "<image>"),
    _known(_LAZY, "moves without", "compute_task.migrate_server.error.request_spec.[a-z_]+", "None"),
    _known(_LAZY, "", r"compute_task.\w+.error.request_spec.security_groups", r"\[\]", r"\['default'\]"),
    _known(_REQUEST, "", rf"{_SPEC}.(image.(cre|upd)ated_at|requested_destination.cell.name)", ".*", "None"),
    _known(_REQUEST, "server groups", rf"{_SPEC}.instance_group.(name|members|hosts)"),
    _known("Scheduler notifications", "rebuild .*own image", r"scheduler.select_destinations.\w+"),
    _extra("Scheduler notifications", "(create|resize) without", "scheduler.select_destinations.start"),
    _missing(_FAILURES, "create fails", r"shutdown.\w+"),
    _known(_FAILURES, "create fails", "create.error.code", "400", "500"),
    _missing(_FAILURES, "reboot fails", "reboot.end"),
    _extra(_FAILURES, "(reboot|live migration) fails", "compute.exception"),
    _extra(_FAILURES, "rescue fails", "exists"),
    _known(_FAILURES, "resize fails", r"resize.error|update\((error,\w+|active,None)\)"),
    _known(
        _FAILURES,
        "live migration fails",
        r"update\(active,None\)|live_migration.(rollback.dest.\w+|_?rollback.start(.task_state|.state_description)?)",
    ),
    _extra(_PUBLISHER, "moves without.* DELETE", r"shutdown.\w+"),
    _known(_PUBLISHER, "moves without", r"delete.\w+.publisher", ".*controller"),
    _known(_PUBLISHER, "resize .*revertResize", "exists.publisher"),
    _known(_PUBLISHER, "rebuild|evacuate", "rebuild.scheduled.publisher", "compute.controller"),
    _known(_LEGACY, "", r".*\.(rescue_)?image_name", ".*", "<missing>"),
    _known(_LEGACY, "create on a volume", r".*\.image_meta.base_image_ref", "", "<image>"),
    _known("Power state of a suspended server", "power", r".*\.power_state", "shutdown", "suspended"),
)
