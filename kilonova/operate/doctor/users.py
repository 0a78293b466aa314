"""Checks of the service users: their login, their roles, and the clock of the identity service."""

from __future__ import annotations

from collections.abc import Collection
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Any, Final

from kilonova.clients.auth import SERVICES, has_credentials, is_credentials_rejected
from kilonova.clients.rest import RemoteUnavailable, RestClient
from kilonova.core import clock, clock_skew
from kilonova.operate.doctor import tls
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.wiring import service_roles
from kilonova.wiring.service_users import CREDENTIALS, ServiceUsers

AUTHTOKEN: Final = "keystone_authtoken"


def check(report: Report, conf: Any, users: ServiceUsers, used: Collection[str]) -> set[str]:
    """Check the service users with which Kilonova calls other services.

    used: the services that the configuration uses. Returns the configuration groups whose user can log in.
    """
    clients = [group for group in SERVICES if group in used]
    groups = [group for group in (*CREDENTIALS, *clients) if has_credentials(conf, group)]
    callers = {users.find_credentials_group(group) for group in clients}
    if AUTHTOKEN not in groups and ("compute" in used or None in callers):
        groups.insert(0, AUTHTOKEN)
    working = set()
    for group in groups:
        roles = service_roles.list_required_roles(group) if group in callers else ("service",)
        if check_user(report, conf, users, group, roles):
            working.add(group)
    if working:
        identity = _build_identity_client(conf, users, min(working))
        report.check("clock of identity", "NTP on this host and on that of Keystone", partial(_check_clock, identity))
    return working


def check_user(
    report: Report, conf: Any, users: ServiceUsers, group: str, roles: Collection[str], suffix: str = ""
) -> bool:
    """Check that an option group's user can log in and has the given roles. Return whether the login works."""
    if not report.check(f"login [{group}]{suffix}", f"[{group}] auth_type", partial(_check_login, conf, users, group)):
        return False
    report.check(f"roles [{group}]{suffix}", f"[{group}] username", partial(_check_roles, users, group, roles))
    return True


def _get_auth_section(conf: Any, group: str) -> str:
    return str(conf[group].auth_section or group)


def _build_identity_client(conf: Any, users: ServiceUsers, group: str) -> RestClient:
    return RestClient(
        "identity",
        conf[_get_auth_section(conf, group)].auth_url,
        users.create_transport(group),
        users.get_tokens(group),
    )


def _check_login(conf: Any, users: ServiceUsers, group: str) -> str:
    if not has_credentials(conf, group):
        raise CheckFailed("The group has no credentials.")
    tls.check_files(conf, group)
    tokens, section = users.get_tokens(group), _get_auth_section(conf, group)
    url = conf[section].auth_url
    try:
        tokens.headers()
    except RemoteUnavailable as error:
        if is_credentials_rejected(error) and getattr(error.__cause__, "http_status", None) in (400, 401):
            fix = f"[{section}] username, password, project_name and their domains"
            raise CheckFailed(f"{url} refuses the credentials.", fix) from error
        raise tls.build_connection_error(url, error.details["reason"], group, f"[{section}] auth_url") from error
    return f"{url} {tls.describe(conf, group, url)}"


def _check_roles(users: ServiceUsers, group: str, needed: Collection[str]) -> str:
    user, project, _ = users.get_tokens(group).get_role_assignment()
    if project is None:
        raise CheckFailed("The token is not scoped to a project.", f"[{group}] project_name")
    if missing := service_roles.find_missing_roles(users.get_tokens(group), needed):
        raise CheckFailed(missing.details, f"[{group}] username, or: {missing.commands}")
    return f"{user} has {' and '.join(needed)} in the project {project}"


def _check_clock(identity: RestClient) -> str:
    """Check the clock skew to Keystone. It matters because tokens are renewed by Keystone's expiry times."""
    before = clock.utcnow().replace(microsecond=0)
    date_header = identity.request("GET", "/").headers.get("date")
    if date_header is None:
        return "not known: its responses have no Date"
    keystone_time = parsedate_to_datetime(date_header).replace(tzinfo=None)
    skew = max(before - keystone_time, keystone_time - clock.utcnow())
    if skew > clock_skew.MAX_SKEW:
        raise CheckWarning(f"It differs from that of this host by {skew.total_seconds():.0f} seconds.")
    return "agrees with this host"
