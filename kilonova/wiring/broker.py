"""Creation of a process's connection to the message broker, and its readiness check."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.bus import libraries
from kilonova.bus.interface import BrokerUnavailable
from kilonova.core.errors import Invalid
from kilonova.core.readiness import OK, UNREACHABLE, Check

if TYPE_CHECKING:
    from kilonova.bus.amqp import AmqpBus


class RequiredOptionMissing(Invalid):
    """An option without a default is not set, and the service needs it."""

    code, message = "needs_setting", "The configuration must set [{group}] {name} for this service."


def open_bus(conf: Any, url: str | None = None, *, for_clients: bool = False) -> AmqpBus:
    """Open the message bus at a transport URL, by default the configured one.

    for_clients: fail calls after about two seconds without a broker, because API clients are waiting. Raises
    RequiredOptionMissing if there is no URL, and ConfigError.
    """
    address = url or conf.transport_url
    if not address:
        raise RequiredOptionMissing(group="DEFAULT", name="transport_url")
    with libraries.needed_for("[DEFAULT] transport_url"):
        from kilonova.bus.amqp import AmqpBus

    return AmqpBus(conf, address, for_clients=for_clients)


def build_broker_check(bus: AmqpBus) -> Check:
    """Return the check that the broker of a bus delivers messages, and that the bus's consumers receive theirs."""
    return Check("broker", partial(_probe, bus))


def _probe(bus: AmqpBus) -> str:
    try:
        bus.ping()
    except BrokerUnavailable:
        return UNREACHABLE
    deaf = bus.list_deaf_topics()
    return f"not consuming: {', '.join(deaf)}" if deaf else OK
