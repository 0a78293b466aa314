"""Declares the RPC methods between Kilonova's processes, with their request and reply messages.

Messages gain only optional fields, so that a rolling upgrade works across one release. The transport may lose or
duplicate casts, so a sender that needs certainty resends (see `workflows.engine.engine`), and handlers must tolerate
repeats.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any, Literal

import msgspec

from kilonova.bus import adoption, guest_commands, live_migration, port_devices, saved_records
from kilonova.bus.consoles import ConsoleAccess, GetConsoleAddress
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.resource_reports import HostReports
from kilonova.bus.rpc_method import Call
from kilonova.bus.saved_records import HostStamp, Stamp
from kilonova.core.scheduling.capacity import Capacity
from kilonova.core.scheduling.decision import Decision
from kilonova.core.scheduling.eligibility import EligibilityMatrix, FilterSwitch, Subject
from kilonova.core.scheduling.move_plan import HostRule, PlannedRebalance, PlanRebalance
from kilonova.core.scheduling.request_spec import RequestSpec, Selection

# -- messages ----------------------------------------------------------------------------------------------------


class WakeWorkflow(msgspec.Struct, frozen=True):
    """A notice to a conductor that a workflow is ready to run. database: "api" or the UUID of a cell."""

    database: str
    workflow: str


class Event(msgspec.Struct, frozen=True):
    """An event that a waiting workflow may need to continue, such as `network-vif-plugged` keyed by port id."""

    database: str
    server: str
    name: str
    key: str = ""
    status: str = "completed"


class Events(msgspec.Struct, frozen=True):
    """A batch of events to deliver to waiting workflows."""

    events: tuple[Event, ...]


WORKFLOW_OVERRIDDEN = "workflow_overridden"
"""The error_code of a command that was rejected because a later workflow has overridden its workflow."""
GUEST_UNHARMED = "guest_unharmed"
"""The error_code of a failed command that left the guest unchanged."""
GUEST_NOT_FOUND = "guest_not_found"
"""The error_code if the guest does not exist on the hypervisor."""
INTERFACES_UNSUPPORTED = "interfaces_unsupported"
"""The error_code if the driver cannot attach network interfaces."""
DISK_KEPT = "disk_kept"
"""The error_code of a rebuild after which the guest is off, and still has its old root disk."""
SHARE_FAILED = "share_failed"
"""The error_code if a share could not be mounted before the guest started, or unmounted after it stopped."""


class CommandReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of a workflow's command, sent by the agent to the conductor.

    retriable: the command failed, but may succeed on another host.
    phases: the duration in milliseconds of parts of the work, such as an image download (`core.phases`).
    """

    ticket: CommandId
    ok: bool
    result: dict[str, Any] = {}
    error_code: str = ""
    error: str = ""
    retriable: bool = True
    phases: dict[str, int] = {}


class GuestChanged(msgspec.Struct, frozen=True):
    """An agent's notice that a guest changed its power state by itself, for example by shutting down.

    power_state: a `core.states` number. reason: a short explanation for people. version: the version of the server's
    database row before the agent read the power state. With None, the agent only asks for that version, and then sends
    the notice again.
    """

    server: str
    host: str
    power_state: int
    reason: str = ""
    version: int | None = None


CHANGED_WHILE_AGENT_DOWN = "found so when its agent started"
"""The `GuestChanged.reason` for a change while the agent was not running, for instance during a host reboot."""
QEMU_DIED = "its QEMU process has died"
"""The `GuestChanged.reason` for a crash. Agents before release 0.4.0 report such a guest as shut down."""


class GuestChangedReply(msgspec.Struct, frozen=True):
    """The conductor's reply to an agent's notice that a guest's power state changed (`GuestChanged`).

    settled: the change needs no further action.
    version: the version of the server's database row; None if the server is busy.
    """

    settled: bool
    version: int | None = None


class GetConfigDrive(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request for a server's config drive. admin_password: passed to the guest, and never stored."""

    server: str
    admin_password: str | None = None
    addresses: tuple[DeviceAddress, ...] = ()


class ConfigDrive(msgspec.Struct, frozen=True):
    """The files of a config drive, by path."""

    files: dict[str, bytes]


class GetConnector(msgspec.Struct, frozen=True):
    """A request for a host's volume connector."""

    host: str


class Connector(msgspec.Struct, frozen=True):
    """A host's volume connector, with Cinder's keys: host, ip, initiator, nqn, multipath and others.

    share_address: the address from which the host mounts shares; None from an agent of an earlier release.
    """

    properties: dict[str, Any]
    share_address: str | None = None


class AgentHeartbeat(msgspec.Struct, frozen=True, omit_defaults=True):
    """The heartbeat that an agent process sends to the conductor.

    in_hand: the ids of the commands that the agent is running. hosts: the number of hosts that it serves. silent: the
    hosts that have a fault; None means unchanged. faults: their `core.host_faults`, which earlier releases omit.

    ask: requests the list of the agent's disabled hosts. first: the agent has not reported its hosts since it started,
    and asks whether the conductor has records of exactly these hosts. names: these hosts, if `first` is set; releases
    up to 0.2.0 omit them. number: rises with each heartbeat. stored: the number of the last one that a database has
    stored. stamps: those of the latest commands since then.
    """

    agent: str
    epoch: int
    hosts: int
    in_hand: tuple[str, ...] = ()
    ask: bool = False
    first: bool = False
    silent: tuple[str, ...] | None = None
    faults: dict[str, str] = {}
    names: tuple[str, ...] | None = None
    number: int = 0
    stored: int = 0
    stamps: tuple[HostStamp, ...] = ()


class HeartbeatReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The conductor's reply to an agent's heartbeat or to its hosts' resource reports.

    unknown: the conductor has no record of this agent's hosts, so the agent must report them all. refused: the hosts
    whose node is registered under another UUID. time: the conductor's current time; only in replies to heartbeats.
    disabled: the reported hosts whose compute service is disabled; None if the conductor did not check. It covers all
    the agent's hosts if the heartbeat set `ask`. evacuated: (server, host) of guests that must not run, because their
    servers were evacuated; only if the heartbeat set `ask`. stored: the heartbeat's number is stored, and its stamps
    are checked. outdated: the records may be older than the agent's, which must drop commands. restored_at: when the
    last restore was noticed, only with `outdated`.
    """

    unknown: bool = False
    disabled: tuple[str, ...] | None = None
    refused: tuple[str, ...] = ()
    time: datetime | None = None
    evacuated: tuple[tuple[str, str], ...] = ()
    stored: bool = False
    outdated: bool = False
    restored_at: datetime | None = None


class SelectDestinations(msgspec.Struct, frozen=True):
    """A request to select and claim hosts for identical servers; it succeeds for all of them or for none.

    operation: "build" is for servers without allocations. "move" is for a migration, resize or evacuation; any existing
    allocations are kept next to the new claim. "rebuild" only checks whether the forced host still accepts the server,
    and claims nothing.
    placed: the server is on the forced host already, so the request filters do not apply: that host may be disabled.
    """

    spec: RequestSpec
    servers: tuple[str, ...]
    alternates: bool = True
    operation: Literal["build", "move", "rebuild"] = "build"
    placed: bool = False


class Destinations(msgspec.Struct, frozen=True):
    """The selected hosts for each server, in request order: the claimed host first, then the alternates."""

    selections: tuple[tuple[Selection, ...], ...]


class Simulate(msgspec.Struct, frozen=True):
    """A request to schedule `count` identical servers as a dry run, without claiming resources.

    filters: the filters to enable or disable for this request only.
    """

    spec: RequestSpec
    count: int = 1
    filters: dict[str, bool] = {}


class SimulationResult(msgspec.Struct, frozen=True):
    """The scheduling decision that a dry run produced."""

    decision: Decision


class PlanMoves(msgspec.Struct, frozen=True):
    """A request to plan moving servers one after another, without claiming resources.

    specs, sources: the request spec and the current host, by server UUID.
    live: the servers that would be live-migrated from their sources.
    rule_of: for servers that cannot use all hosts alike, the index in `rules`.
    together: sets of servers that get one host or none, when it is the turn of the first one.
    """

    specs: dict[str, RequestSpec]
    sources: dict[str, str] = {}
    live: tuple[str, ...] = ()
    rules: tuple[HostRule, ...] = ()
    rule_of: dict[str, int] = {}
    together: tuple[tuple[str, ...], ...] = ()


class PlannedMoves(msgspec.Struct, frozen=True):
    """The planned destination host of each server, or the reason why no host was found."""

    hosts: dict[str, str]
    reasons: dict[str, str]


class MeasureCapacity(msgspec.Struct, frozen=True):
    """A request to count how many more servers of this spec fit. filters: enabled or disabled for this request."""

    spec: RequestSpec
    filters: dict[str, bool] = {}


class ComputeEligibility(msgspec.Struct, frozen=True):
    """A request to compute which hosts of the given aggregates accept each given flavor, image or project.

    aggregates: None selects the first few aggregates.
    filters: the filters to enable or disable for this request only.
    """

    subjects: tuple[Subject, ...]
    aggregates: list[str] | None = None
    filters: dict[str, bool] = {}


class ListFilters(msgspec.Struct, frozen=True):
    """A request to list the scheduler's filters and request filters."""


class FilterList(msgspec.Struct, frozen=True):
    """The scheduler's filters and request filters, as currently configured."""

    filters: tuple[FilterSwitch, ...]


class HostsChanged(msgspec.Struct, frozen=True):
    """A notice to the scheduler that these hosts' compute node, service or aggregates changed; empty means all."""

    hosts: tuple[str, ...] = ()


class GetConsoleOutput(msgspec.Struct, frozen=True):
    """A request for the last `length` lines of a guest's console log; None requests the whole log."""

    host: str
    server: str
    length: int | None = None


class ConsoleText(msgspec.Struct, frozen=True):
    """The text of a guest's console log."""

    output: str


class GetDiagnostics(msgspec.Struct, frozen=True):
    """A request for a guest's diagnostics (CPU, memory, disk and NIC counters)."""

    host: str
    server: str


class Quiesce(msgspec.Struct, frozen=True):
    """A request to freeze (`on`) or thaw a guest's file systems."""

    host: str
    server: str
    on: bool


class SetAdminPassword(msgspec.Struct, frozen=True):
    """A request to change the administrator password in a guest."""

    host: str
    server: str
    password: str


class ListGuests(msgspec.Struct, frozen=True):
    """A request to list the guests on the given hosts.

    choices: fill in `Guest.choices`.
    resize_of: the server for whose guest to fill in `Guest.mark` and `Guest.shared_disks`.
    volumes_of: the server for whose guest to fill in `Guest.volumes` and `Guest.ports`.
    only: list no other guest than that one.
    """

    hosts: tuple[str, ...]
    choices: bool = False
    volumes_of: str = ""
    resize_of: str = ""
    only: bool = False


class Guest(msgspec.Struct, frozen=True):
    """A guest on a hypervisor, as listed by an agent.

    power_state: a `core.states` number.
    made: whether the agent created the guest.
    last_workflow: a number that changes whenever a new workflow sends the agent a command for this server.
    choices: what its host has chosen for it (`virt.guest_specs.Choices`), if the request asks for that.
    mark: its role in its last resize (`bus.guest.format_mark`), or empty; None if the agent does not say.
    shared_disks: its host reaches the disks that the server has on another host.
    volumes, ports: the ids of the volumes that it has as disks, and of its ports; None if the agent does not say.
    stamp: that of the last command for it, with `ListGuests.only`. kept: see `saved_records.keep_guest`.

    A request to remove or stop the guest repeats `last_workflow`. The agent ignores the request if the number has
    changed, because the server may have been migrated to this host meanwhile.
    """

    server: str
    host: str
    power_state: int = 0
    made: bool = False
    last_workflow: int | None = None
    choices: dict[str, str] = {}
    volumes: tuple[str, ...] | None = None
    ports: tuple[str, ...] | None = None
    mark: str | None = None
    shared_disks: bool = False
    stamp: Stamp | None = None
    kept: bool = False


class Guests(msgspec.Struct, frozen=True):
    """An agent's reply to `ListGuests`: the guests on its hosts.

    hosts: the requested hosts that the agent serves. All guests of these hosts are listed.
    """

    guests: tuple[Guest, ...]
    hosts: tuple[str, ...] = ()


class RemoveGuests(msgspec.Struct, frozen=True):
    """A request to an agent to destroy leftover guests of deleted or relocated servers, without a workflow."""

    guests: tuple[Guest, ...]


class StopGuests(msgspec.Struct, frozen=True):
    """A request to power off guests without a clean shutdown, because their servers are stopped or deleted."""

    guests: tuple[Guest, ...]


class ListReconcilers(msgspec.Struct, frozen=True):
    """A request to list the conductor's reconcilers."""


class ReconcilerInfo(msgspec.Struct, frozen=True):
    """The description of a reconciler. interval: seconds between its runs. purpose: the problem that it detects."""

    name: str
    interval: float
    purpose: str


class ReconcilerList(msgspec.Struct, frozen=True):
    """The descriptions of all reconcilers."""

    rows: tuple[ReconcilerInfo, ...]


class Reconcile(msgspec.Struct, frozen=True):
    """A request to run a reconciler, a task that finds and repairs inconsistencies, now.

    dry_run: only list the repairs.
    apply: repair only the inconsistencies with these ids.
    apply_all: repair all that await an operator's approval.
    no_limit: repair even if more servers are affected than `[reconcilers] max_affected_servers`.
    """

    name: str
    dry_run: bool = False
    apply: tuple[str, ...] = ()
    apply_all: bool = False
    no_limit: bool = False


class UnrepairedFinding(msgspec.Struct, frozen=True):
    """An inconsistency that a reconciler found but did not repair.

    text: a one-sentence description.
    seconds: how much longer it must persist before it may be repaired.
    repairable: whether Kilonova can repair it.
    id: identifies it in `Reconcile.apply`.
    reason: why the repair needs an operator's approval; empty if it does not.
    """

    text: str
    seconds: float = 0.0
    repairable: bool = True
    id: str = ""
    reason: str = ""


class ReconcileResult(msgspec.Struct, frozen=True):
    """The result of running a reconciler: a sentence for each repair, and the inconsistencies left unrepaired."""

    done: tuple[str, ...]
    left: tuple[UnrepairedFinding, ...]


class CacheImages(msgspec.Struct, frozen=True):
    """A request to pre-cache images on the given hosts. id: makes it repeatable, to ask for its progress."""

    hosts: tuple[str, ...]
    images: tuple[str, ...]
    id: str = ""


class CachingProgress(msgspec.Struct, frozen=True):
    """The progress of a `CacheImages` request. failed: for each host that has finished, the images that it lacks."""

    failed: dict[str, tuple[str, ...]]


class RefreshHosts(msgspec.Struct, frozen=True):
    """A request that an agent report its hosts' resources now, even if they are unchanged.

    hosts: the hosts to report; empty for all hosts of the agent.
    """

    hosts: tuple[str, ...] = ()


# -- RPC methods -------------------------------------------------------------------------------------------------

wake_workflow: Call[WakeWorkflow, None] = Call("wake_workflow", "conductor", WakeWorkflow)
deliver_events: Call[Events, None] = Call("deliver_events", "conductor", Events)
# The wire name is that of release 0.1.0, so that processes one release apart stay compatible.
command_report: Call[CommandReport, None] = Call("verb_report", "conductor", CommandReport)
host_reports = Call("host_reports", "conductor", HostReports, HeartbeatReply, kind="call")
guest_changed: Call[GuestChanged, None] = Call("guest_changed", "conductor", GuestChanged)
follow_guest = Call("follow_guest", "conductor", GuestChanged, GuestChangedReply, kind="call")
config_drive = Call("config_drive", "conductor", GetConfigDrive, ConfigDrive, kind="call")
list_reconcilers = Call("list_reconcilers", "conductor", ListReconcilers, ReconcilerList, kind="call")
reconcile = Call("reconcile", "conductor", Reconcile, ReconcileResult, kind="call", timeout="long")
agent_beat = Call("agent_beat", "conductor", AgentHeartbeat, HeartbeatReply, kind="call", timeout="heartbeat")

select_destinations = Call(
    "select_destinations", "scheduler", SelectDestinations, Destinations, kind="call", timeout="long"
)
simulate_request = Call("simulate_request", "scheduler", Simulate, SimulationResult, kind="call", timeout="long")
plan_moves = Call("plan_moves", "scheduler", PlanMoves, PlannedMoves, kind="call", timeout="long")
plan_rebalance = Call("plan_rebalance", "scheduler", PlanRebalance, PlannedRebalance, kind="call", timeout="long")
measure_capacity = Call("measure_capacity", "scheduler", MeasureCapacity, Capacity, kind="call", timeout="long")
compute_board = Call("compute_board", "scheduler", ComputeEligibility, EligibilityMatrix, kind="call")
list_filters = Call("list_filters", "scheduler", ListFilters, FilterList, kind="call")
hosts_changed: Call[HostsChanged, None] = Call("hosts_changed", "scheduler", HostsChanged)

console_output = Call("console_output", "agent", GetConsoleOutput, ConsoleText, kind="call")
console_address = Call("console_address", "agent", GetConsoleAddress, ConsoleAccess, kind="call")
guest_diagnostics = Call("guest_diagnostics", "agent", GetDiagnostics, Diagnostics, kind="call")
guest_quiesce: Call[Quiesce, None] = Call("guest_quiesce", "agent", Quiesce, kind="call")
guest_password: Call[SetAdminPassword, None] = Call("guest_password", "agent", SetAdminPassword, kind="call")
host_connector = Call("host_connector", "agent", GetConnector, Connector, kind="call")
list_guests = Call("list_guests", "agent", ListGuests, Guests, kind="call")
remove_evacuated: Call[RemoveGuests, None] = Call("remove_evacuated", "agent", RemoveGuests, kind="call")
remove_guests: Call[RemoveGuests, None] = Call("remove_guests", "agent", RemoveGuests)
stop_guests: Call[StopGuests, None] = Call("stop_guests", "agent", StopGuests)
refresh_hosts: Call[RefreshHosts, None] = Call("refresh_hosts", "agent", RefreshHosts)
cache_images: Call[CacheImages, None] = Call("cache_images", "agent", CacheImages)
caching_progress = Call("caching_progress", "agent", CacheImages, CachingProgress, kind="call")

CALLS: dict[str, Call[Any, Any]] = {
    row.name: row
    for row in (
        *vars(adoption).values(),
        *vars(guest_commands).values(),
        *vars(live_migration).values(),
        *vars(port_devices).values(),
        *vars(saved_records).values(),
        *list(globals().values()),
    )
    if isinstance(row, Call)
}
COMMANDS: dict[str, Call[Any, Any]] = {name: row for name, row in CALLS.items() if row.is_command}
"""The commands that workflows send to agents, by name. Each needs a function in `agent.commands`."""
