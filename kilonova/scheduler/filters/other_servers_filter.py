"""DifferentHostFilter and SameHostFilter: avoid or require the hosts of the servers named in a scheduler hint."""

from __future__ import annotations

from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, Verdict, fail

DIFFERENT_HOST_HINT, SAME_HOST_HINT = "different_host", "same_host"


def list_hinted_servers(spec: RequestSpec) -> list[str]:
    """Return the servers that the hints `different_host` and `same_host` name."""
    return [server for hint in (DIFFERENT_HOST_HINT, SAME_HOST_HINT) for server in spec.scheduler_hints.get(hint, ())]


def _prepare_different_host(request: Request) -> Check | None:
    servers = request.spec.scheduler_hints.get(DIFFERENT_HOST_HINT)
    if not servers:
        return None
    server_by_host = {request.hosts_of[server]: server for server in servers if server in request.hosts_of}

    def check(state: HostState) -> Verdict:
        server = server_by_host.get(state.host)
        return PASS if server is None else fail("server {} is on it", server)

    return check


def _prepare_same_host(request: Request) -> Check | None:
    servers = request.spec.scheduler_hints.get(SAME_HOST_HINT)
    if not servers:
        return None
    hosts = {request.hosts_of[server] for server in servers if server in request.hosts_of}
    verdict = fail("none of the servers {} is on it", ", ".join(servers))
    return lambda state: PASS if state.host in hosts else verdict


DIFFERENT_HOST = Filter("DifferentHostFilter", _prepare_different_host)
SAME_HOST = Filter("SameHostFilter", _prepare_same_host)
