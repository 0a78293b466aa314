"""Keeps a drain, restore or rebalancing from repeating a migration that has harmed a server."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from kilonova.core import states
from kilonova.core.server import Server
from kilonova.db.queries.move_batches import Member

_MAX_HARMED_DESTINATIONS: Final = 2  # from one source, which is then the likelier cause


def record_result(member: Member, server: Server, failure: str | None) -> Member:
    """Return the record of a server whose migration has ended. failure: why it has failed, if it has."""
    is_harmed = server.vm_state == states.ERROR
    harmed_by = (member.destination or server.host) if is_harmed else None
    member = replace(member, host=server.host, vm_state=server.vm_state, harmed_by=harmed_by)
    if failure is None and not is_harmed:
        return replace(member, status="moved", reason=None)
    state = f"It is {'in ERROR' if is_harmed else server.vm_state} on {server.host}."
    reason = f"{failure.rstrip('.')}. {state}" if failure else state
    if failure is None or server.host != member.source:
        return replace(member, status="moved", destination=server.host, reason=reason)
    return replace(member, status="stays", destination=None, reason=reason)


def list_harmful_hosts(members: Iterable[Member]) -> set[str]:
    """Return the hosts to which a batch sends no more servers."""
    return {member.harmed_by for member in members if member.harmed_by}


def find_objection(members: Sequence[Member], source: str | None, destination: str | None) -> str | None:
    """Return why a batch makes no more moves between two hosts. destination: None if the scheduler chooses it."""
    harmed = [member for member in members if member.harmed_by]
    if earlier := next((member for member in harmed if member.harmed_by == destination), None):
        return f"It stays on {source}, because the migration to {destination} has harmed server {earlier.server}."
    if len(list_harmful_hosts(member for member in harmed if member.source == source)) >= _MAX_HARMED_DESTINATIONS:
        return f"It stays on {source}, because migrations from there to different hosts have harmed servers."
    return None
