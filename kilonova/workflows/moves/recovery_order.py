"""Decides which servers of a recovery's plan start to move now.

A plan gives each server room, but an evacuation may fail and need other room. So the less important servers wait for
it. For the same reason, one member of an affinity group moves before the others.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha.destinations import MAX_ATTEMPTS, PRECEDENCE_S, Choice, Rank, get_rank
from kilonova.core import clock
from kilonova.db.queries.move_batches import Member


def awaits_retry(api: ApiContext, member: Member) -> bool:
    """Return whether a server's last attempt has failed less than `retry_interval` ago."""
    failed_at = member.busy_since if member.attempts or member.failed_on else None
    return failed_at is not None and clock.age(failed_at) < api.settings.recovery_retry_interval


def is_delayed(api: ApiContext, member: Member, host: str) -> bool:
    """Return whether a server waits before it goes to a host. One on which it has not failed is tried at once."""
    return (host in member.failed_on or len(member.failed_on) >= MAX_ATTEMPTS) and awaits_retry(api, member)


def list_unblocked(members: Sequence[Member]) -> list[Member]:
    """Return the servers that need not wait for a running evacuation."""
    ranks, moving = _get_ranks(members), [member for member in members if _has_precedence(member)]
    first = min((ranks[member.server] for member in moving), default=None)
    return [member for member in members if first is None or ranks[member.server] <= first]


def list_next(api: ApiContext, members: Sequence[Member], choices: Mapping[str, Choice]) -> list[Member]:
    """Return the servers that may start now. members: those of all hosts that are being fenced or evacuated."""
    waiting = (each for each in members if each.status == "waiting" and not each.awaits_room)
    placed = [each for each in waiting if each.server in choices and choices[each.server].host]
    ready = [
        member
        for member in _omit_followers(placed, members, choices)
        if not is_delayed(api, member, choices[member.server].host or "")
    ]
    ranks = _get_ranks(members)
    first = min((ranks[each.server] for each in (*ready, *filter(_has_precedence, members))), default=None)
    return [member for member in ready if ranks[member.server] == first]


def _has_precedence(member: Member) -> bool:
    return member.status == "moving" and (member.busy_since is None or clock.age(member.busy_since) < PRECEDENCE_S)


def _get_ranks(members: Sequence[Member]) -> dict[str, Rank]:
    """Return the rank of each server, which is the best one in its affinity group."""
    by_unit: dict[str, Rank] = {}
    for member in sorted(members, key=get_rank):
        by_unit.setdefault(member.group or member.server, get_rank(member))
    return {member.server: by_unit[member.group or member.server] for member in members}


def _omit_followers(placed: Sequence[Member], members: Sequence[Member], choices: Mapping[str, Choice]) -> list[Member]:
    """Keep one server of each affinity group that has no new host yet: one that a host may refuse, if there is any."""
    settled = {None, *(member.group for member in members if member.status == "moved")}
    leaders = {member.group: member.server for member in members if member.status == "moving"}
    for member in sorted(placed, key=lambda each: (not choices[each.server].needs_files, not each.failed_on)):
        leaders.setdefault(member.group, member.server)
    return [member for member in placed if member.group in settled or leaders[member.group] == member.server]
