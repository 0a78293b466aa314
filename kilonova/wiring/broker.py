"""The message bus of a process."""

from __future__ import annotations

from typing import Any

from kilonova.bus.bus import Bus
from kilonova.core.errors import Invalid


class NeedsSetting(Invalid):
    """An option without a default is not set, and the service needs it."""

    code, message = "needs_setting", "The configuration must set [{group}]{name} for this service."


def open_bus(conf: Any, url: str | None = None, *, for_clients: bool = False) -> Bus:
    """Open the bus at a transport URL, by default that of the configuration. Raises NeedsSetting if there is none.

    for_clients: calls fail after about two seconds without a broker, because clients of the API wait for them.
    """
    address = url or conf.transport_url
    if not address:
        raise NeedsSetting(group="DEFAULT", name="transport_url")
    from kilonova.bus.amqp import AmqpBus

    return AmqpBus(conf, address, for_clients=for_clients)
