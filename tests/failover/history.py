"""What happened during a seed: requests, operations, running guests, faults and fencing. Times are monotonic."""

import dataclasses
import json
from dataclasses import dataclass, field


@dataclass
class Exchange:
    """A request and its response. status: 0 without a response. text: the body of an error, or why none came."""

    sent: float
    ended: float
    method: str
    path: str
    status: int
    request_id: str = ""
    text: str = ""


@dataclass
class Operation:
    """A request to change a server that was accepted, or may have been.

    request_id: empty if the response does not tell whether it was accepted.
    outcome: `completed`, `failed`, `superseded` by a deletion, `unknown` without a request id, or empty so far.
    ended: when the user saw the outcome.
    """

    kind: str
    server: str
    sent: float
    request_id: str
    outcome: str = ""
    ended: float = 0.0


@dataclass
class Placements:
    """The servers whose guests ran on each host, from `time` until the next entry."""

    time: float
    servers: dict[str, list[str]]


@dataclass
class Fencing:
    """A use of a fence device. cut_off: the seconds for which the host had been unreachable."""

    time: float
    host: str
    cut_off: float


@dataclass
class Outage:
    """A fault. loses_requests: it hit a machine that serves the API.

    cluster: seconds from the fault, or from its end if the cluster cannot survive it, until the cluster served again.
    work: seconds from then until a new server ran on each available host. None if that did not happen.
    """

    name: str
    began: float
    loses_requests: bool = False
    ended: float = float("inf")
    cluster: float | None = None
    work: float | None = None


@dataclass
class History:
    """groups: the policy of each server that is in a group. There is one group per policy.

    on_volumes: the servers without a local disk.
    servers: the ids of those that existed at the end. leftovers: what the comparison of all services found then.
    unready: the processes that had ended or were not ready then.
    """

    exchanges: list[Exchange] = field(default_factory=list)
    operations: list[Operation] = field(default_factory=list)
    placements: list[Placements] = field(default_factory=list)
    fencings: list[Fencing] = field(default_factory=list)
    outages: list[Outage] = field(default_factory=list)
    groups: dict[str, str] = field(default_factory=dict)
    on_volumes: list[str] = field(default_factory=list)
    servers: list[str] = field(default_factory=list)
    leftovers: list[str] = field(default_factory=list)
    unready: list[str] = field(default_factory=list)

    def save(self, path):
        path.write_text(json.dumps(dataclasses.asdict(self), indent=1))
