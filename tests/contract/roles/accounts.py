"""One account for each role of the tables, in a whole cloud, and their quotas."""

from __future__ import annotations

from itertools import count
from typing import Any

from kilonova.clients.rest import Transport
from tests.contract.roles.tables import ROLES
from tests.support.compute_client import PASSWORD, ComputeClient, login
from tests.support.resources import create_user

SERVICE_PASSWORD = "service-secret"
IDENTITY = "/identity/v3"

# role: (user, project, password). `member` owns everything that the requests act on; reader and manager are in its
# project.
_LOGINS = {
    "reader": ("reader", "demo", PASSWORD),
    "member": ("demo", "demo", PASSWORD),
    "other": ("alt_demo", "alt_demo", PASSWORD),
    "manager": ("manager", "demo", PASSWORD),
    "service": ("glance", "service", SERVICE_PASSWORD),
    "admin": ("admin", "admin", PASSWORD),
}
# service: (where its quota sets are, the word around one, the path of the defaults behind a project)
_SETS = {
    "compute": ("/compute/v2.1/os-quota-sets", "quota_set", "/defaults"),
    "network": ("/networking/v2.0/quotas", "quota", "/default"),
    "volume": ("/volume/v3/os-quota-sets", "quota_set", "/defaults"),
}
_VERSION = {"OpenStack_API_Version": "compute 2.56"}  # the last that knows all quotas


class Accounts:
    """Clients by role, each with a token of its own."""

    def __init__(self, transport: Transport) -> None:
        self.numbers = count(1)  # for names that nothing has yet
        self._transport = transport
        admin, demo = login(transport, "admin", "admin"), login(transport, "demo", "demo")
        for name in ("reader", "manager"):
            create_user(admin, name, name, demo.project)
        self.login()

    def login(self) -> None:
        """New tokens for everybody."""
        self.clients = {role: login(self._transport, *_LOGINS[role]) for role in ROLES if role != "nobody"}
        self.clients["nobody"] = ComputeClient(self._transport, "", self.clients["member"].project, "")

    def __getitem__(self, role: str) -> ComputeClient:
        return self.clients["member" if role == "asking" else role]


def defaults(accounts: Accounts, service: str) -> dict[str, int]:
    """The limits of a project that has none of its own; none for services without quota sets."""
    if service not in _SETS:
        return {}
    path, word, end = _SETS[service]
    found = accounts["admin"].get(f"{path}/{accounts['member'].project}{end}", service="", **_VERSION)[word]
    return {name: limit for name, limit in found.items() if name != "id"}


def set_quotas(accounts: Accounts, service: str, limit: int, *names: str, role: str = "member") -> None:
    """Give the project of a role this limit for some quotas, or for all."""
    path, word, _ = _SETS[service]
    wanted: dict[str, Any] = dict.fromkeys(names or defaults(accounts, service), limit)
    wanted |= {} if service == "volume" else {"force": True}
    path, admin = f"{path}/{accounts[role].project}", accounts["admin"]
    if service == "volume":  # it has no `force`, but compares only a project's existing limits with the usage
        wanted = admin.get(path, service="", **_VERSION)[word] | wanted
        admin.ok("DELETE", path, service="", **_VERSION)
    admin.ok("PUT", path, {word: wanted}, service="", status=200, **_VERSION)
