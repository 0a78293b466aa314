"""Server group policy checks during a build: each host is reserved in the group before it is tried.

The build's parameter `group` is the group's uuid. If it is None, these functions do nothing.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from kilonova.cells import group_hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.decision import Decision, FilterRound, FilterSummary, HostRejection, Outcome, Reason
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import build_requests, decisions
from kilonova.workflows.engine.step import AnyRun, Failure

LOG = logging.getLogger(__name__)

NOT_HOST_FAULTS: Final = ("cancelled", HostRefused.code)
"""Failure codes that do not count against the host that was tried."""
_FORBIDDEN_HOSTS, _FAILED_HOSTS = "group_forbids", "group_failed"  # notes: host to reason


class GroupPolicyViolation(KilonovaError):
    """The policy of the server's group forbids the next host."""

    status, code = 500, HostRefused.code
    message = "No valid host was found. The policy {policy} of server group {group} forbids the hosts that were left."
    retriable = True


def reserve(api: ApiContext, run: AnyRun, host: str) -> None:
    """Reserve a host for the server in its server group. Raises GroupPolicyViolation if the policy forbids it."""
    group = run.params.group
    if group is None:
        return
    try:
        group_hosts.reserve(api.cells, group, {run.subject: host})
    except HostRefused as error:
        run.note(_FORBIDDEN_HOSTS, {**run.notes.get(_FORBIDDEN_HOSTS, {}), host: error.details["reason"]})
        policy = error.details["policy"]
        raise GroupPolicyViolation(policy=policy, group=group, explanation=_format_explanation(run, policy)) from error


def release(api: ApiContext, run: AnyRun, host: str) -> None:
    """Release the server's host in its group, and note why the build failed there."""
    if run.params.group is None:
        return
    group_hosts.release(api.cells.api, [run.subject])
    if run.failure is not None and run.failure.code not in NOT_HOST_FAULTS:
        run.note(_FAILED_HOSTS, {**run.notes.get(_FAILED_HOSTS, {}), host: run.failure.text[:300]})


def store_decision(api: ApiContext, run: AnyRun, failure: Failure) -> None:
    """Record for `kilonova explain` that a server group's policy rejected a host of a failed build, if it did.

    The record is stored with the scheduler's decisions. Errors are logged and ignored. A retry stores the record twice,
    which is harmless.
    """
    if _FORBIDDEN_HOSTS not in run.notes or failure.code == "cancelled" or not api.settings.decisions_kept:
        return
    try:
        spec = build_requests.get_specs(api.cells.api, [run.subject]).get(run.subject)
        if spec is not None and spec.group is not None:
            decisions.insert(api.cells.api, [_build_decision(run, failure, spec, spec.group.policy)])
    except Exception:
        LOG.warning("The decision that left server %s without a host could not be stored", run.subject, exc_info=True)


def _build_decision(run: AnyRun, failure: Failure, spec: RequestSpec, policy: str) -> Decision:
    hosts = tuple(row.host for row in run.params.selections)
    failed, forbidden = run.notes.get(_FAILED_HOSTS, {}), run.notes[_FORBIDDEN_HOSTS]
    remaining = len(hosts) - len(failed)
    filters = (
        _build_filter_result("build", len(hosts), failed),
        _build_filter_result(f"server group policy {policy}", remaining, forbidden),
    )
    dropped_by = bytes(1 if host in failed else 2 if host in forbidden else 0 for host in hosts)
    return Decision(
        at=clock.utcnow(),
        outcome=Outcome.NO_ALTERNATE.value,
        project_id=spec.project_id,
        request_id=run.ctx.request_id,
        servers=(run.subject,),
        server_count=1,
        spec=spec,
        known_hosts=len(hosts),
        hosts=hosts,
        rounds=(FilterRound(run.subject, filters, dropped_by),),
        failure=failure.text,
        explanation=_format_explanation(run, policy),
    )


def _format_explanation(run: AnyRun, policy: str) -> str:
    forbidden = [f"{host}: {reason}" for host, reason in run.notes.get(_FORBIDDEN_HOSTS, {}).items()]
    failed = [f"{host}: {reason}" for host, reason in run.notes.get(_FAILED_HOSTS, {}).items()]
    text = f"The policy {policy} of server group {run.params.group} forbids {'; '.join(forbidden)}."
    return f"{text} The build failed on {'; '.join(failed)}" if failed else text


def _build_filter_result(name: str, before: int, dropped: Mapping[str, Any]) -> FilterSummary:
    reasons = tuple(Reason(hosts, text) for text, hosts in Counter(dropped.values()).most_common())
    first = tuple(HostRejection(host, text) for host, text in dropped.items())
    return FilterSummary(name, before, before - len(dropped), reasons, first)
