"""Creation of a process's connection to the message broker."""

from __future__ import annotations

from typing import Any

from kilonova.bus.interface import Bus
from kilonova.core.errors import Invalid


class RequiredOptionMissing(Invalid):
    """An option without a default is not set, and the service needs it."""

    code, message = "needs_setting", "The configuration must set [{group}] {name} for this service."


def open_bus(conf: Any, url: str | None = None, *, for_clients: bool = False) -> Bus:
    """Open the message bus at a transport URL, by default the configured one.

    for_clients: fail calls after about two seconds without a broker, because API clients are waiting. Raises
    RequiredOptionMissing if there is no URL.
    """
    address = url or conf.transport_url
    if not address:
        raise RequiredOptionMissing(group="DEFAULT", name="transport_url")
    from kilonova.bus.amqp import AmqpBus

    return AmqpBus(conf, address, for_clients=for_clients)
