"""The RPC method with which an agent asks for the servers of a host that it takes over from Nova."""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.bus.rpc_method import Call

UNBOUND: Final = (None, "", "unbound", "binding_failed")
"""The binding types of a port that no host can plug."""


class AdoptHost(msgspec.Struct, frozen=True):
    """A host with the UUID of its compute node.

    guests: for each of its domains, the hardware that Nova has chosen, as `virt.guest_specs.Choices` describes it.
    set_aside: the result of the adoption: why each remaining guest was not adopted, with the remedy.
    share_address: the address from which it mounts shares.
    """

    host: str
    node_uuid: str
    guests: dict[str, dict[str, str]] = {}
    set_aside: dict[str, str] | None = None
    share_address: str | None = None


class Adoption(msgspec.Struct, frozen=True):
    """The records of a host in the imported databases.

    node: the name of its compute node; None if the host was not imported.
    finished: the operator has finished the takeover, or has handed this host over on its own.
    guests: the specs of those requested guests whose servers are on the host.
    other_host: the host that has the compute node, if that is not the requested one.
    failures: why a requested guest has no spec, although its server is on the host.
    """

    node: str | None = None
    finished: bool = False
    guests: tuple[GuestSpec, ...] = ()
    other_host: str | None = None
    failures: dict[str, str] = {}


adopt_host = Call("adopt_host", "conductor", AdoptHost, Adoption, kind="call", timeout="heartbeat")
