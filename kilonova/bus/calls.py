"""The table of calls: every message between our processes is a row here. Callers and dispatch derive from it.

Messages grow by optional fields only, so that a rolling upgrade works one release apart. Casts may be lost or
doubled by the transport; whoever needs certainty sends again (see `workflows.engine.engine`) and answers repeats.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any, Literal

import msgspec

from kilonova.bus import guest_commands, live_migration
from kilonova.bus.call import Call
from kilonova.bus.consoles import ConsoleAccess, ConsoleOf
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.bus.guest_commands import Ticket
from kilonova.core.scheduling.capacity import Capacity
from kilonova.core.scheduling.decision import Decision
from kilonova.core.scheduling.eligibility import Board, FilterSwitch, Subject
from kilonova.core.scheduling.request_spec import RequestSpec, Selection

# -- messages ----------------------------------------------------------------------------------------------------


class Wake(msgspec.Struct, frozen=True):
    """A workflow has something to do. database: "api" or the uuid of a cell."""

    database: str
    workflow: str


class Event(msgspec.Struct, frozen=True):
    """Something a parked workflow may wait for, e.g. name `network-vif-plugged`, key the port's id."""

    database: str
    server: str
    name: str
    key: str = ""
    status: str = "completed"


class Events(msgspec.Struct, frozen=True):
    """Several events at once."""

    events: tuple[Event, ...]


WORKFLOW_OVERRIDDEN = "workflow_overridden"
"""The error_code of a report on a command that was refused, because a later workflow has ended the command's."""
GUEST_UNHARMED = "guest_unharmed"
"""The error_code of a report where the guest is as it was before the command."""
GUEST_NOT_FOUND = "guest_not_found"
"""The error_code where the hypervisor does not have the guest."""
DISK_KEPT = "disk_kept"
"""The error_code of a rebuild after which the guest is off, and still has its old root disk."""
SHARE_FAILED = "share_failed"
"""The error_code where a share could not be mounted before the guest's start, or unmounted after its end."""


class CommandReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a command ended. retriable: the failure says nothing against trying another host.

    phases: milliseconds of parts of the work, such as an image download (`core.phases`).
    """

    ticket: Ticket
    ok: bool
    result: dict[str, Any] = {}
    error_code: str = ""
    error: str = ""
    retriable: bool = True
    phases: dict[str, int] = {}


class GuestChanged(msgspec.Struct, frozen=True):
    """A guest has reached a power state (a number of `core.states`) by itself. reason: a few words for people.

    version: that the server's row had before the guest was read; None asks for it.
    """

    server: str
    host: str
    power_state: int
    reason: str = ""
    version: int | None = None


CHANGED_UNSEEN = "found so when its agent started"
"""The reason for a guest that has changed while nobody watched, for instance with a reboot of its host."""


class Followed(msgspec.Struct, frozen=True):
    """settled: nothing more is to be done about a `GuestChanged`. version: of the server's row, unless it is busy."""

    settled: bool
    version: int | None = None


class ConfigDriveOf(msgspec.Struct, frozen=True, omit_defaults=True):
    """The config drive of a server. admin_password: given to the guest, stored nowhere."""

    server: str
    admin_password: str | None = None
    addresses: tuple[DeviceAddress, ...] = ()


class ConfigDrive(msgspec.Struct, frozen=True):
    """The files of a config drive by their paths."""

    files: dict[str, bytes]


class ConnectorOf(msgspec.Struct, frozen=True):
    """How does a host reach volumes?"""

    host: str


class Connector(msgspec.Struct, frozen=True):
    """A host's connector in the words of the volume service: host, ip, initiator, nqn, multipath …

    share_address: from which the host mounts shares; None from an agent of an earlier release.
    """

    properties: dict[str, Any]
    share_address: str | None = None


class HostReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """One hypervisor as its agent sees it. Only what changed since the last report need be sent.

    numa_topology and pci_stats: texts of `core.numa.wire` and `core.pci.pools`, None for a host without.
    """

    host: str
    node: str
    uuid: str
    hypervisor_type: str
    hypervisor_version: int
    vcpus: int
    memory_mb: int
    local_gb: int
    host_ip: str | None = None
    cpu_info: dict[str, Any] = {}
    vcpus_used: int = 0
    memory_mb_used: int = 0
    local_gb_used: int = 0
    running_vms: int = 0
    disk_available_least: int | None = None
    supported_instances: tuple[tuple[str, str, str], ...] = ()
    stats: dict[str, Any] = {}
    cpu_allocation_ratio: float = 4.0
    ram_allocation_ratio: float = 1.0
    disk_allocation_ratio: float = 1.0
    numa_topology: str | None = None
    pci_stats: str | None = None


class HostReports(msgspec.Struct, frozen=True):
    """Up to 500 hosts of one agent process. epoch rises each time the process starts."""

    agent: str
    epoch: int
    version: int
    reports: tuple[HostReport, ...]


class AgentBeat(msgspec.Struct, frozen=True, omit_defaults=True):
    """An agent process is alive. in_hand: ids of the commands it is working on. hosts: how many it serves.

    ask: the answer shall say which of its hosts are disabled. first: since its start the process has not told of its
    hosts, so the answer shall say whether just these are on record. silent: those whose hypervisor does not
    answer; None: as before.
    """

    agent: str
    epoch: int
    hosts: int
    in_hand: tuple[str, ...] = ()
    ask: bool = False
    first: bool = False
    silent: tuple[str, ...] | None = None


class BeatReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """unknown: the conductor has no record of this agent's hosts; send full reports.

    disabled: hosts whose service is disabled, of those reported, or of all when the beat asked; None: not looked up.
    refused: hosts that were not taken, because their node is known under another uuid.
    time: the time that the control plane goes by, to a beat.
    evacuated: (server, host) of guests that must not run because their servers were evacuated, when the beat asked.
    """

    unknown: bool = False
    disabled: tuple[str, ...] | None = None
    refused: tuple[str, ...] = ()
    time: datetime | None = None
    evacuated: tuple[tuple[str, str], ...] = ()


class SelectDestinations(msgspec.Struct, frozen=True):
    """Find and claim hosts for these servers, all equal, all or none.

    operation: "build" for servers that hold nothing yet; "move" for one that may, and keeps it beside the claim;
    "rebuild" only asks whether the forced host still takes the server, and claims nothing.
    """

    spec: RequestSpec
    servers: tuple[str, ...]
    alternates: bool = True
    operation: Literal["build", "move", "rebuild"] = "build"


class Destinations(msgspec.Struct, frozen=True):
    """Per server, in the order asked: the claimed host first, then alternates."""

    selections: tuple[tuple[Selection, ...], ...]


class Simulate(msgspec.Struct, frozen=True):
    """Decide as for so many equal servers, and claim nothing. filters: switched on or off for this request."""

    spec: RequestSpec
    count: int = 1
    filters: dict[str, bool] = {}


class Simulated(msgspec.Struct, frozen=True):
    """What would have been decided."""

    decision: Decision


class PlanMoves(msgspec.Struct, frozen=True):
    """Decide as if these servers moved one after the other, and claim nothing. specs: by server."""

    specs: dict[str, RequestSpec]


class PlannedMoves(msgspec.Struct, frozen=True):
    """By server: its host, or the reason why there is none."""

    hosts: dict[str, str]
    reasons: dict[str, str]


class MeasureCapacity(msgspec.Struct, frozen=True):
    """How many servers like this fit beside those that are there? filters: as in `Simulate`."""

    spec: RequestSpec
    filters: dict[str, bool] = {}


class ComputeBoard(msgspec.Struct, frozen=True):
    """Which hosts of these aggregates (None: the first ones) accept each request? filters: as in `Simulate`."""

    subjects: tuple[Subject, ...]
    aggregates: list[str] | None = None
    filters: dict[str, bool] = {}


class ListFilters(msgspec.Struct, frozen=True):
    """Which filters and request filters does the scheduler have?"""


class FilterList(msgspec.Struct, frozen=True):
    """The filters and request filters, as the scheduler is configured."""

    filters: tuple[FilterSwitch, ...]


class HostsChanged(msgspec.Struct, frozen=True):
    """Hosts whose compute node, service or aggregate rows changed; empty means all."""

    hosts: tuple[str, ...] = ()


class ConsoleOutput(msgspec.Struct, frozen=True):
    """The last `length` lines of a guest's console; None for all of it."""

    host: str
    server: str
    length: int | None = None


class ConsoleText(msgspec.Struct, frozen=True):
    """Console output."""

    output: str


class DiagnosticsOf(msgspec.Struct, frozen=True):
    """What does the hypervisor measure of a guest?"""

    host: str
    server: str


class Quiesce(msgspec.Struct, frozen=True):
    """Have a guest freeze its file systems, or thaw them."""

    host: str
    server: str
    on: bool


class NewPassword(msgspec.Struct, frozen=True):
    """Have a guest change the password of its administrator."""

    host: str
    server: str
    password: str


class GuestList(msgspec.Struct, frozen=True):
    """Which guests are on these hosts?"""

    hosts: tuple[str, ...]


class Guest(msgspec.Struct, frozen=True):
    """A guest that a hypervisor has; power_state is a number of `core.states`. made: whether the agent has made it.

    last_workflow: a number that changes with each workflow that sends the agent a command for the server. The agent
    ignores an order to remove or stop the guest that has an older one: the server may have moved here since.
    """

    server: str
    host: str
    power_state: int = 0
    made: bool = False
    last_workflow: int | None = None


class Guests(msgspec.Struct, frozen=True):
    """Guests of some hosts: all that there are on `hosts`, which are those asked for that the agent serves."""

    guests: tuple[Guest, ...]
    hosts: tuple[str, ...] = ()


class RemoveGuests(msgspec.Struct, frozen=True):
    """Destroy these guests, which belong to no workflow: their servers are deleted or elsewhere."""

    guests: tuple[Guest, ...]


class StopGuests(msgspec.Struct, frozen=True):
    """Switch these guests off without asking them: their servers are stopped or deleted."""

    guests: tuple[Guest, ...]


class ListReconcilers(msgspec.Struct, frozen=True):
    """Which reconcilers are there?"""


class ReconcilerRow(msgspec.Struct, frozen=True):
    """A reconciler. interval: seconds between its runs. purpose: what it looks for."""

    name: str
    interval: float
    purpose: str


class ReconcilerRows(msgspec.Struct, frozen=True):
    """All reconcilers."""

    rows: tuple[ReconcilerRow, ...]


class Reconcile(msgspec.Struct, frozen=True):
    """Run a reconciler now. dry_run: only say what it would do.

    apply: ids of findings to repair, and no others. apply_all: repair all that wait for an operator. no_limit: also if
    that affects more servers than `[reconcilers] max_affected_servers`.
    """

    name: str
    dry_run: bool = False
    apply: tuple[str, ...] = ()
    apply_all: bool = False
    no_limit: bool = False


class Left(msgspec.Struct, frozen=True):
    """Something that a reconciler has found and not repaired, in a sentence.

    seconds: until it may be repaired, if it is still so. repairable: Kilonova has a repair. id: for
    `Reconcile.apply`. reason: why it waits for an operator; empty if it does not.
    """

    text: str
    seconds: float = 0.0
    repairable: bool = True
    id: str = ""
    reason: str = ""


class Reconciled(msgspec.Struct, frozen=True):
    """What a reconciler has done, in sentences, and what it has left."""

    done: tuple[str, ...]
    left: tuple[Left, ...]


class CacheImages(msgspec.Struct, frozen=True):
    """Load these images into the caches of these hosts, for guests that come later."""

    hosts: tuple[str, ...]
    images: tuple[str, ...]


class Refresh(msgspec.Struct, frozen=True):
    """Report these hosts in full, now; empty means all."""

    hosts: tuple[str, ...] = ()


# -- rows --------------------------------------------------------------------------------------------------------

wake_workflow: Call[Wake, None] = Call("wake_workflow", "conductor", Wake)
deliver_events: Call[Events, None] = Call("deliver_events", "conductor", Events)
# On the wire it has the name of release 0.1.0, so that processes one release apart understand each other.
command_report: Call[CommandReport, None] = Call("verb_report", "conductor", CommandReport)
host_reports = Call("host_reports", "conductor", HostReports, BeatReply, kind="call")
guest_changed: Call[GuestChanged, None] = Call("guest_changed", "conductor", GuestChanged)
follow_guest = Call("follow_guest", "conductor", GuestChanged, Followed, kind="call")
config_drive = Call("config_drive", "conductor", ConfigDriveOf, ConfigDrive, kind="call")
list_reconcilers = Call("list_reconcilers", "conductor", ListReconcilers, ReconcilerRows, kind="call")
reconcile = Call("reconcile", "conductor", Reconcile, Reconciled, kind="call", timeout="long")
agent_beat = Call("agent_beat", "conductor", AgentBeat, BeatReply, kind="call")

select_destinations = Call(
    "select_destinations", "scheduler", SelectDestinations, Destinations, kind="call", timeout="long"
)
simulate_request = Call("simulate_request", "scheduler", Simulate, Simulated, kind="call", timeout="long")
plan_moves = Call("plan_moves", "scheduler", PlanMoves, PlannedMoves, kind="call", timeout="long")
measure_capacity = Call("measure_capacity", "scheduler", MeasureCapacity, Capacity, kind="call", timeout="long")
compute_board = Call("compute_board", "scheduler", ComputeBoard, Board, kind="call")
list_filters = Call("list_filters", "scheduler", ListFilters, FilterList, kind="call")
hosts_changed: Call[HostsChanged, None] = Call("hosts_changed", "scheduler", HostsChanged)

console_output = Call("console_output", "agent", ConsoleOutput, ConsoleText, kind="call")
console_address = Call("console_address", "agent", ConsoleOf, ConsoleAccess, kind="call")
guest_diagnostics = Call("guest_diagnostics", "agent", DiagnosticsOf, Diagnostics, kind="call")
guest_quiesce: Call[Quiesce, None] = Call("guest_quiesce", "agent", Quiesce, kind="call")
guest_password: Call[NewPassword, None] = Call("guest_password", "agent", NewPassword, kind="call")
host_connector = Call("host_connector", "agent", ConnectorOf, Connector, kind="call")
list_guests = Call("list_guests", "agent", GuestList, Guests, kind="call")
remove_evacuated: Call[RemoveGuests, None] = Call("remove_evacuated", "agent", RemoveGuests, kind="call")
remove_guests: Call[RemoveGuests, None] = Call("remove_guests", "agent", RemoveGuests)
stop_guests: Call[StopGuests, None] = Call("stop_guests", "agent", StopGuests)
refresh_hosts: Call[Refresh, None] = Call("refresh_hosts", "agent", Refresh)
cache_images: Call[CacheImages, None] = Call("cache_images", "agent", CacheImages)

CALLS: dict[str, Call[Any, Any]] = {
    row.name: row
    for row in (*vars(guest_commands).values(), *vars(live_migration).values(), *list(globals().values()))
    if isinstance(row, Call)
}
COMMANDS: dict[str, Call[Any, Any]] = {name: row for name, row in CALLS.items() if row.command}
"""What workflows have agents do. Each needs a function in `agent.commands`."""
