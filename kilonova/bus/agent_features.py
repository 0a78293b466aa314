"""The parts of messages that agents of earlier releases lack.

An agent drops a method or a value that it does not know, and ignores a field. So each part that the messages of agents
have gained since a supported release is in `FEATURES` or in `OPTIONAL`, which `tools.interfaces.agents` checks. A part
is written as `method`, `Struct.field` or `Struct.field=value`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from kilonova.bus.rpc_method import Call
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict
from kilonova.core.releases import OLDEST_AGENT_RELEASE, is_older


@dataclass(frozen=True, slots=True)
class AgentFeature:
    """Something that is refused on hosts whose agent is older than `release`.

    name: completes "… is too old for".
    parts: those of requests to agents that use it. A field counts unless it has its default.
    actions: the server actions that need it on the server's own host, and that the API refuses with 409.
    """

    release: str
    name: str
    parts: tuple[str, ...]
    actions: tuple[str, ...] = ()


FEATURES: Final = (
    # An unsupported agent would ignore unknown parts of a guest's spec. It still runs and deletes the guests it has.
    AgentFeature(OLDEST_AGENT_RELEASE, "new servers", ("guest_spawn",)),
    AgentFeature(
        OLDEST_AGENT_RELEASE, "migrations", ("guest_unpack", "guest_offer"), ("resize", "migrate", "os-migrateLive")
    ),
    AgentFeature("0.3.0", "ephemeral disks that Nova has named", ("Disk.file_name",)),
)

OPTIONAL: Final = {
    "AgentHeartbeat.faults": "Without it, each host in `silent` has an unreachable hypervisor.",
    "AgentHeartbeat.names": "Without it, the conductor compares the number of hosts.",
    "Guest.volumes": "Without it, only an operator attaches a volume again that the volume service has freed.",
    "ListGuests.volumes_of": "Without it, the reply lacks `Guest.volumes`.",
    "Guest.mark": "Without it, the confirmation of a resize on one host activates the copy to learn that it exists.",
    "Guest.shared_disks": "Without it, a server with local disks and an unconfirmed resize must be reverted.",
    "ListGuests.resize_of": "Without it, the reply lacks `Guest.mark` and `Guest.shared_disks`.",
    "Power.reverted": "Without it, the guest keeps its mark, and only the checks of a confirmation protect it.",
    **dict.fromkeys(
        (
            "CommandId.stamp",
            "CommandId.record",
            "list_stamps",
            "get_saved_record",
            "keep_guest",
            "Guest.stamp",
            "Guest.kept",
        ),
        "An agent without it saves no records, and its guests are not removed automatically.",
    ),
    **dict.fromkeys(
        (
            "AgentHeartbeat.number",
            "AgentHeartbeat.stored",
            "AgentHeartbeat.stamps",
            "HeartbeatReply.stored",
            "HeartbeatReply.outdated",
            "HeartbeatReply.restored_at",
        ),
        "Without it, this agent's heartbeats reveal no restore.",
    ),
    "request_heartbeat": "It is sent only to agents that number their heartbeats.",
    "ListGuests.only": "Without it, the reply also lists the other guests.",
    "Guest.ports": "Without it, only an operator takes a port from a server that has a guest.",
    "AdoptHost.set_aside": "Without it, only the agent refuses the requests for such a guest.",
    "AdoptHost.share_address": "An agent without it adopts no guest with shares.",
    "Adoption.failures": "An agent without it refuses its host if a guest has no spec.",
    "Disk.file_name": "Conductors do not read it in the messages of agents. In commands it is a feature.",
}
"""The parts without which agents and conductors work correctly, each with the reason."""


class AgentTooOld(Conflict):
    """The message does not reveal the host's name."""

    code = "agent_too_old"
    message = "The compute service on the host is too old for {feature}. It must be upgraded to {release} or later."


def check_action(release: str | None, action: str) -> None:
    """Raise AgentTooOld if an agent of this release cannot carry out a server action."""
    for feature in _list_lacking(release):
        if action in feature.actions:
            raise AgentTooOld(feature=feature.name, release=feature.release)


def is_limited(action: str) -> bool:
    """Return whether a server action depends on the release of the server's agent."""
    return any(action in feature.actions for feature in FEATURES)


def check_request(release: str | None, row: Call[Any, Any], request: msgspec.Struct) -> None:
    """Raise AgentTooOld if an agent of this release would drop a request, or ignore a part of it."""
    if lacking := _list_lacking(release):
        used = {row.name, *_list_parts(request)}
        for feature in lacking:
            if not used.isdisjoint(feature.parts):
                raise AgentTooOld(feature=feature.name, release=feature.release)


def _list_lacking(release: str | None) -> list[AgentFeature]:
    return [feature for feature in FEATURES if is_older(release, feature.release)]


def _list_parts(value: Any, place: str = "") -> Iterator[str]:
    """Yield the fields and the text values that a request uses. place: the field that contains `value`."""
    if isinstance(value, msgspec.Struct):
        for field in msgspec.structs.fields(value):
            default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
            if (inner := getattr(value, field.name)) != default:
                yield (part := f"{type(value).__name__}.{field.encode_name}")
                yield from _list_parts(inner, part)
    elif isinstance(value, dict | list | tuple | set | frozenset):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _list_parts(item, place)
    elif isinstance(value, str):
        yield f"{place}={value}"
