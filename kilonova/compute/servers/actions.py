"""The table of server actions: the states in which each is allowed, and the workflow that it starts.

`action_start.start_action` uses an entry to validate a request, claim the server and journal the workflow. Instance
actions and their events, the workflows that an action cancels, and the state reference are also derived from the table.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from kilonova.bus import agent_features
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import set_aside, unconfirmed_resize
from kilonova.compute.servers.guest_features import (
    ACCELERATOR_PORTS,
    ACCELERATORS,
    ENCRYPTED_MEMORY,
    SHARES,
    UNMOVABLE_PCI_DEVICES,
    UNMOVABLE_TPM,
    VTPM,
    Feature,
)
from kilonova.core import states as s
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, KilonovaError
from kilonova.core.owners import NotOwned
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

ANY: Final = "any"
NONE: Final = "none"


class ServerLocked(Conflict):
    """The server is locked and the caller is not an administrator."""

    code, message = "server_locked", "Instance {server} is locked"


class ServerHasNoHost(Conflict):
    """The action requires a server that is on a host."""

    code, message = (
        "server_has_no_host",
        "Instance {server} is not ready: it is not on a host while it is in vm_state {vm_state}",
    )


class HostDown(Conflict):
    """The action requires the agent of the server's host, which is down."""

    code, message = "host_down", "The compute service on the host of instance {server} is down"


class WrongState(Conflict):
    """The server's state does not allow the action, or a concurrent request changed the state first."""

    code = "wrong_state"
    message = "Cannot '{action}' instance {server} while it is in {what} {value}"


class NeverActive(WrongState):
    """The action requires a server that has been ACTIVE, but this server's build failed or is incomplete."""

    message = "Cannot '{action}' instance {server}, because it has never been active"


@dataclass(frozen=True, slots=True)
class Action:
    """The definition of a server action, such as reboot: its preconditions, task_state and workflow.

    name: usually the key in the request body.
    action: the instance action in the server's history; empty for internal work.
    event: the event of that instance action, named as in Nova.
    offloaded_event: the event for a server without a host, if it differs.

    Allowed states: `vm_states` lists the allowed vm_states, or is ANY. `tasks` lists the task states allowed besides no
    task, or is NONE or ANY. `not_tasks` lists exceptions to ANY.

    Other preconditions: refuses: guest features that the action does not support.
    lock: rejected on a locked server, except for administrators.
    host: the server must be on a host.
    host_up: its host's agent, if any, must be up.
    launched: the server must have been ACTIVE once.

    task_state: set when the action is accepted.
    workflow: the workflow that does the work.
    notification: sent when the workflow starts and ends; a key of `notifications.NOTIFICATIONS`, or empty for none.
    as_user: the workflow gets the user's token.
    starts: it may start the guest, so it gets the token if the server may have keys in the key manager.
    """

    name: str
    action: str
    vm_states: tuple[str, ...] | str = ANY
    tasks: tuple[str, ...] | str = NONE
    not_tasks: tuple[str, ...] = ()
    refuses: tuple[Feature, ...] = ()
    launched: bool = True
    lock: bool = True
    host: bool = False
    host_up: bool = False
    as_user: bool = False
    starts: bool = False
    task_state: str | None = None
    workflow: str = ""
    event: str = ""
    offloaded_event: str = ""
    notification: str = ""


_HARD_REBOOT_MAY_OVERRIDE = (
    "rebooting", "reboot_pending", "reboot_started", "rebooting_hard", "resuming", "unpausing", "pausing", "suspending",
)  # fmt: skip
_STABLE = (s.ACTIVE, s.PAUSED, s.SUSPENDED, s.STOPPED)
_INTERFACES = (s.ACTIVE, s.PAUSED, s.STOPPED)
_VOLUMES = (s.ACTIVE, s.PAUSED, s.STOPPED, s.RESIZED, s.SOFT_DELETED, s.SHELVED, s.SHELVED_OFFLOADED)

CREATE: Final = Action(
    "create", "create", workflow="build", event="compute__do_build_and_run_instance", notification="create"
)
"""Server creation. It is not in ACTIONS, but its instance action and event are recorded in the same way."""

ACTIONS: Final[tuple[Action, ...]] = (
    Action("delete", "delete", tasks=ANY, launched=False, task_state="deleting",
           workflow="delete", event="compute_terminate_instance", notification="delete"),
    Action("soft-delete", "delete", tasks=ANY, host=True, task_state="soft-deleting",
           workflow="soft_delete", event="compute_soft_delete_instance", notification="soft_delete"),
    Action("restore", "restore", (s.SOFT_DELETED,), task_state="restoring",
           workflow="restore", event="compute_restore_instance", notification="restore", starts=True),
    Action("os-start", "start", (s.STOPPED,), host=True, task_state="powering-on",
           workflow="power", event="compute_start_instance", notification="power_on", starts=True),
    Action("os-stop", "stop", (s.ACTIVE, s.ERROR), host=True, task_state="powering-off",
           workflow="power", event="compute_stop_instance", notification="power_off"),
    Action("stop-crashed", "stop", (s.STOPPED,), host=True, task_state="powering-off",
           workflow="power", event="compute_stop_instance", notification="power_off"),
    Action("power-update-on", "start", (s.STOPPED,), lock=False, host=True, task_state="powering-on",
           workflow="power", event="compute_power_update", notification="power_on"),
    Action("power-update-off", "stop", (s.ACTIVE,), lock=False, host=True, task_state="powering-off",
           workflow="power", event="compute_power_update", notification="power_off"),
    Action("reboot-soft", "reboot", (s.ACTIVE,), task_state="rebooting",
           workflow="power", event="compute_reboot_instance", notification="reboot", starts=True),
    Action("reboot-hard", "reboot", (*_STABLE, s.ERROR), _HARD_REBOOT_MAY_OVERRIDE, task_state="rebooting_hard",
           workflow="power", event="compute_reboot_instance", notification="reboot", starts=True),
    Action("pause", "pause", (s.ACTIVE,), task_state="pausing",
           workflow="power", event="compute_pause_instance", notification="pause"),
    Action("unpause", "unpause", (s.PAUSED,), task_state="unpausing",
           workflow="power", event="compute_unpause_instance", notification="unpause"),
    Action("suspend", "suspend", (s.ACTIVE,), refuses=(ACCELERATORS, ENCRYPTED_MEMORY, SHARES),
           task_state="suspending",
           workflow="power", event="compute_suspend_instance", notification="suspend"),
    Action("resume", "resume", (s.SUSPENDED,), task_state="resuming",
           workflow="power", event="compute_resume_instance", notification="resume", starts=True),
    Action("rescue", "rescue", (s.ACTIVE, s.STOPPED, s.ERROR), refuses=(VTPM,), host=True, task_state="rescuing",
           workflow="rescue", event="compute_rescue_instance", notification="rescue", as_user=True),
    Action("unrescue", "unrescue", (s.RESCUED,), host=True, task_state="unrescuing",
           workflow="unrescue", event="compute_unrescue_instance", notification="unrescue", starts=True),
    Action("createImage", "createImage", _STABLE, lock=False, task_state="image_snapshot_pending",
           workflow="snapshot", event="compute_snapshot_instance", notification="snapshot", as_user=True),
    Action("createImage-volumes", "createImage", _STABLE, lock=False,
           workflow="volume_image", event="api_snapshot_instance"),
    Action("createBackup", "createBackup", _STABLE, lock=False, task_state="image_backup",
           workflow="snapshot", event="compute_backup_instance", notification="snapshot", as_user=True),
    Action("changePassword", "changePassword", (s.ACTIVE,), task_state="updating_password",
           workflow="change_password", event="compute_set_admin_password"),
    Action("trigger_crash_dump", "trigger_crash_dump", (s.ACTIVE, s.PAUSED, s.RESCUED, s.RESIZED, s.ERROR), host=True,
           workflow="crash_dump", event="compute_trigger_crash_dump", notification="trigger_crash_dump"),
    Action("rebuild", "rebuild", (s.ACTIVE, s.STOPPED, s.ERROR), refuses=(SHARES, VTPM), task_state="rebuilding",
           workflow="rebuild", event="rebuild_server", notification="rebuild", as_user=True),
    Action("rebuild-volume", "rebuild", (s.ACTIVE, s.STOPPED, s.ERROR), refuses=(SHARES, VTPM), task_state="rebuilding",
           workflow="rebuild_volume", event="rebuild_server", notification="rebuild", as_user=True),
    Action("shelve", "shelve", _STABLE, refuses=(SHARES, ACCELERATOR_PORTS, VTPM), host=True, task_state="shelving",
           workflow="shelve", event="compute_shelve_instance", notification="shelve", as_user=True),
    Action("shelveOffload", "shelveOffload", (s.SHELVED,), refuses=(ACCELERATOR_PORTS,),
           task_state="shelving_offloading",
           workflow="offload", event="compute_shelve_offload_instance", notification="shelve_offload"),
    Action("unshelve", "unshelve", (s.SHELVED_OFFLOADED,), task_state="unshelving",
           workflow="unshelve", event="get_image_info", notification="unshelve", starts=True),
    Action("unshelve-on-host", "unshelve", (s.SHELVED,), task_state="unshelving",
           workflow="unshelve_on_host", event="compute_start_instance", notification="power_on", starts=True),
    Action("resize", "resize", (s.ACTIVE, s.STOPPED), refuses=(ACCELERATORS,), host=True, host_up=True,
           task_state="resize_prep", workflow="resize", event="conductor_migrate_server", notification="resize_finish",
           as_user=True),
    Action("migrate", "migrate", (s.ACTIVE, s.STOPPED), refuses=(ACCELERATORS,), host=True, host_up=True,
           task_state="resize_prep", workflow="resize", event="conductor_migrate_server", notification="resize_finish",
           starts=True),
    Action("confirmResize", "confirmResize", (s.RESIZED,),
           workflow="confirm_resize", event="compute_confirm_resize", notification="resize_confirm"),
    Action("confirm-after-reset", "confirmResize", lock=False,
           workflow="confirm_resize", event="compute_confirm_resize", notification="resize_confirm"),
    Action("revertResize", "revertResize", (s.RESIZED,), task_state="resize_reverting",
           workflow="revert_resize", event="compute_revert_resize", notification="resize_revert", starts=True),
    Action("revert-after-reset", "revertResize", (*_STABLE, s.ERROR), task_state="resize_reverting",
           workflow="revert_resize", event="compute_revert_resize", notification="resize_revert", starts=True),
    Action("change-cell", "", lock=False, host=True, task_state="resize_finish", workflow="change_cell"),
    Action("evacuate", "evacuate", (s.ACTIVE, s.STOPPED, s.ERROR), ANY, refuses=(SHARES, ACCELERATOR_PORTS, VTPM),
           lock=False, host=True, task_state="rebuilding",
           workflow="evacuate", event="rebuild_server", notification="rebuild", starts=True),
    Action("recover", "evacuate", (*_STABLE, s.ERROR, s.RESCUED, s.RESIZED), ANY,
           refuses=(SHARES, ACCELERATOR_PORTS, VTPM), lock=False, host=True, task_state="rebuilding",
           workflow="evacuate", event="rebuild_server", notification="rebuild", starts=True),
    Action("os-migrateLive", "live-migration", (s.ACTIVE, s.PAUSED),
           refuses=(SHARES, ACCELERATORS, ENCRYPTED_MEMORY, UNMOVABLE_PCI_DEVICES, UNMOVABLE_TPM),
           task_state="migrating", workflow="live_migration", event="conductor_live_migrate_instance", starts=True),
    Action("abort", "live_migration_cancel", tasks=("migrating",)),
    Action("force_complete", "live_migration_force_complete", (s.ACTIVE,), ("migrating",)),
    Action("attach-volume", "attach_volume", _VOLUMES, offloaded_event="api_attach_volume",
           workflow="attach_volume", event="compute_attach_volume", notification="volume_attach", as_user=True),
    Action("swap-volume", "swap_volume", (s.ACTIVE, s.PAUSED, s.RESIZED), host=True,
           workflow="swap_volume", event="compute_swap_volume", notification="volume_swap"),
    Action("detach-volume", "detach_volume", _VOLUMES, offloaded_event="api_detach_volume", host_up=True,
           workflow="detach_volume", event="compute_detach_volume", notification="volume_detach"),
    Action("refresh-volume", "refresh_volume_attachment", (s.STOPPED,), lock=False, host=True, host_up=True,
           task_state="block_device_mapping", workflow="refresh_volume", event="compute_refresh_volume_attachment"),
    Action("extend-volume", "extend_volume", tasks=ANY, launched=False, lock=False, host=True,
           workflow="extend_volume", event="compute_extend_volume"),
    Action("attach-interface", "attach_interface", _INTERFACES,
           workflow="attach_interface", event="compute_attach_interface", notification="interface_attach"),
    Action("detach-interface", "detach_interface", _INTERFACES,
           workflow="detach_interface", event="compute_detach_interface", notification="interface_detach"),
    Action("volume-snapshot", "volume_snapshot", lock=False, host=True),
    Action("attach-share", "attach_share", (s.STOPPED,), tasks=ANY, launched=False, lock=False, host=True,
           workflow="attach_share", event="compute_allow_share", notification="share_attach"),
    Action("detach-share", "detach_share", (s.STOPPED, s.ERROR), tasks=ANY, launched=False, lock=False, host=True,
           workflow="detach_share", event="compute_deny_share", notification="share_detach"),
    Action("lock", "lock", tasks=ANY, launched=False, lock=False, event="api_lock", notification="lock"),
    Action("unlock", "unlock", tasks=ANY, launched=False, lock=False, event="api_unlock", notification="unlock"),
    Action("os-resetState", "resetState", tasks=ANY, launched=False, lock=False),
    Action("addFixedIp", "addFixedIp", tasks=ANY, launched=False),
    Action("removeFixedIp", "removeFixedIp", tasks=ANY, launched=False),
    Action("injectNetworkInfo", "injectNetworkInfo", tasks=ANY, launched=False, host=True),
    Action("metadata", "update metadata", _STABLE, ANY),
    Action("tags", "update tags", _STABLE, ANY, launched=False, lock=False),
    Action("console-output", "get_console_output", tasks=ANY, launched=False, lock=False, host=True),
    Action("console", "get_console", tasks=ANY, not_tasks=("deleting", "migrating"), launched=False, lock=False,
           host=True),
    Action("diagnostics", "get_diagnostics", tasks=ANY, launched=False, lock=False, host=True),
)  # fmt: skip

ROWS: Final[dict[str, Action]] = {row.name: row for row in ACTIONS}

TASK_STATE_WORKFLOWS: Final = frozenset(
    row.workflow for row in ACTIONS if row.task_state and row.workflow not in ("", "delete")
)
"""The workflows that hold a server's task_state, and lose it to the next action that is accepted.

Delete is excluded: it continues even if an administrator resets the server's state.
"""


def find_by_workflow(workflow: str) -> Action | None:
    """Return the server action that a workflow performs, given the workflow's name.

    This is needed for workflows stored by release 0.1.0, which do not record their action.
    """
    return next((row for row in (CREATE, *ACTIONS) if row.workflow and workflow.startswith(row.workflow)), None)


def get_overridden_workflows(row: Action) -> Collection[str] | None:
    """Return the names of the running workflows that the server action `row` cancels; None means all.

    An action that sets a task_state cancels the workflow that set the previous task_state. That workflow can still be
    running in two cases: the new action is allowed during its task, or an administrator has reset the state.

    An action that is allowed in every task_state, such as delete, cancels every workflow of the server.
    """
    if row.task_state is None:
        return ()
    return None if row.tasks == ANY else TASK_STATE_WORKFLOWS


def check(api: ApiContext, row: Action, server: Server, ctx: Context) -> None:
    """Raise an error unless the server action `row` is allowed on the server now.

    Raises, in the Compute API's order of precedence: NotOwned, ServerSetAside, FeatureUnsupported, ServerLocked,
    ServerHasNoHost, HostDown, RevertRequired, WrongState, NeverActive, AgentTooOld.
    """
    if server.owner:
        raise NotOwned(subject=f"Instance {server.uuid}")
    set_aside.check(api, row.name, server, ctx)
    for feature in row.refuses:
        if feature.used_by(api, server):
            raise feature.error(action=row.action, server=server.uuid, feature=feature.name)
    if row.lock and server.locked_by and not ctx.is_admin:
        raise ServerLocked(server=server.uuid)
    if row.host and not server.host:
        raise ServerHasNoHost(server=server.uuid, vm_state=server.vm_state)
    needs_agent = row.host_up or agent_features.is_limited(row.name)
    agent = hosts.get_agent_uncached(api, server.host) if needs_agent and server.host else None
    if row.host_up and server.host and not (agent is not None and agent.up):
        raise HostDown(server=server.uuid)
    unconfirmed_resize.check(api, row.name, server)
    if row.vm_states != ANY and server.vm_state not in row.vm_states:
        raise WrongState(action=row.action, server=server.uuid, what="vm_state", value=server.vm_state)
    if row.tasks != ANY and server.task_state is not None and server.task_state not in row.tasks:
        raise WrongState(action=row.action, server=server.uuid, what="task_state", value=server.task_state)
    if server.task_state in row.not_tasks:
        raise WrongState(action=row.action, server=server.uuid, what="task_state", value=server.task_state)
    if row.launched and server.launched_at is None:
        raise NeverActive(action=row.action, server=server.uuid)
    if agent is not None:
        agent_features.check_action(agent.release, row.name)


def find_rejection(api: ApiContext, row: Action, server: Server, ctx: Context) -> KilonovaError | None:
    """Return the error that would reject the server action `row` on this server now, or None if it is allowed."""
    try:
        check(api, row, server, ctx)
    except (Conflict, Invalid) as error:
        return error
    return None


def claim(connection: Connection, row: Action, server: Server) -> bool:
    """Atomically set a server's task_state for the action `row`; return False if the server's state forbids it.

    A single UPDATE checks and sets the state, so two concurrent requests cannot both succeed. The UPDATE also requires
    an unchanged host, because the workflow's commands are sent to that host. For an action that is allowed in any task
    state, it requires an unchanged row version instead.
    """
    changes = {} if row.task_state is None else {"task_state": row.task_state}
    if row.tasks == ANY:
        return servers.update(connection, server.uuid, changes, version=server.version)
    tasks = (None,) if row.tasks == NONE else (None, *row.tasks)
    vm_states = None if isinstance(row.vm_states, str) else row.vm_states
    return servers.update(connection, server.uuid, changes, tasks=tasks, states=vm_states, host=server.host)
