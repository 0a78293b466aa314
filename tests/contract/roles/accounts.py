"""One account for each role of the tables, in a whole cloud."""

from __future__ import annotations

from itertools import count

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
