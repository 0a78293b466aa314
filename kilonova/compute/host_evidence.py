"""Asks a host what it has of a server now."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Final

from kilonova.bus.calls import Guest, ListGuests, list_guests
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core import states
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.releases import is_older
from kilonova.db.queries import services
from kilonova.db.queries.hosts import COMPUTE

_SAVES_RECORDS: Final = "0.4.0"
_ON: Final = (states.RUNNING, states.POWER_PAUSED)


@dataclass(frozen=True, slots=True)
class Evidence:
    """A host's response about one server.

    answered: the host has responded.
    off: it has not, and is fenced, forced down or deleted.
    guest: the server's guest there. One that has only files, or is still to arrive, has NOSTATE.
    stamped: its agent is new enough to tell the guest's last command.
    served: it has an agent, so it can have got a command just now.
    unchecked: the records have not been compared with it since a restore.
    """

    host: str
    answered: bool = False
    off: bool = False
    guest: Guest | None = None
    stamped: bool = False
    served: bool = True
    unchecked: bool = False

    @property
    def silent(self) -> bool:
        """Whether anything may run on the host."""
        return not (self.answered or self.off)

    @property
    def has_guest(self) -> bool:
        """Whether the host has a guest that can be started."""
        return self.guest is not None and self.guest.power_state != states.NOSTATE

    @property
    def is_on(self) -> bool:
        """Whether the guest is running or paused."""
        return self.guest is not None and self.guest.power_state in _ON


def ask(api: ApiContext, host: str, server: str) -> Evidence:
    """Return what a host says about a server. Only an agent that sends heartbeats is asked."""
    agent = hosts.get_agent_uncached(api, host) or api.agent_of(host)  # the API database may lack the host
    if agent is None:
        return Evidence(host, off=_is_given_up(api, host), served=False)
    known = partial(Evidence, host, stamped=not is_older(agent.release, _SAVES_RECORDS), unchecked=agent.unchecked)
    if agent.alive:
        with suppress(KilonovaError):
            reply = api.bus.call(list_guests, ListGuests((host,), volumes_of=server, only=True), to=agent.agent)
            if host in reply.hosts:
                return known(answered=True, guest=next((one for one in reply.guests if one.server == server), None))
    return known(off=agent.forced_down)


def _is_given_up(api: ApiContext, host: str) -> bool:
    """Return whether a host's service is forced down, or deleted."""
    for cell in api.cells:
        with cell.database.read() as connection, suppress(services.ServiceNotFound):
            return services.find_service(connection, host, COMPUTE).forced_down
    return True
