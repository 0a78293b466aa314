"""A conductor's start-up check that the service users have the Keystone roles that they need."""

from __future__ import annotations

import logging
from collections.abc import Collection
from functools import partial
from typing import Final, NamedTuple

from kilonova.clients.auth import SERVICES, ServiceTokens
from kilonova.clients.rest import RemoteUnavailable
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.transient_errors import log_failure
from kilonova.wiring.service_users import ServiceUsers

LOG = logging.getLogger(__name__)

RETRY_SECONDS: Final = 10.0


class MissingRoles(NamedTuple):
    """A description of the roles that a user lacks, and the commands that grant them."""

    details: str
    commands: str


def list_required_roles(group: str) -> tuple[str, ...]:
    """Return the roles that the user of an option group needs to call other services.

    Placement asks for only one role, and installers give its user no other.
    """
    return ("admin",) if group == "placement" else ("admin", "service")


def find_missing_roles(tokens: ServiceTokens, needed: Collection[str]) -> MissingRoles | None:
    """Return the needed roles that a user does not have in the project of its token. Raises RemoteUnavailable."""
    user, project, held = tokens.get_role_assignment()
    missing = [role for role in needed if role not in held]
    if not missing:
        return None
    project = project or "PROJECT"
    commands = "; ".join(f"openstack role add --user {user} --project {project} {role}" for role in missing)
    return MissingRoles(f"{user} lacks the role {' and '.join(missing)} in the project {project}.", commands)


class RoleCheck:
    """A background check that logs an error for each service user that lacks a required role.

    Cinder hides other projects' attachments from such a user. The check runs in a thread, because the identity service
    may start later than this process.
    """

    def __init__(self, users: ServiceUsers) -> None:
        self._users = users
        self._groups = sorted({owner for group in SERVICES if (owner := users.find_credentials_group(group))})
        self._periodic = PeriodicTasks([Task("role-check", RETRY_SECONDS, self._run, first=0)], log_failure)
        self.start, self.stop = self._periodic.start, partial(self._periodic.stop, 0)

    def _run(self) -> None:
        self._groups = [group for group in self._groups if not self._check(group)]
        if not self._groups:
            self.stop()

    def _check(self, group: str) -> bool:
        try:
            missing = find_missing_roles(self._users.get_tokens(group), list_required_roles(group))
        except RemoteUnavailable:
            return False
        if missing:
            LOG.error("The service user of [%s] cannot work for other projects: %s Run: %s", group, *missing)
        return True
