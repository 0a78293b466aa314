"""The `Bus` interface for RPC, and its errors. It is implemented in-process and over RabbitMQ (`amqp`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from kilonova.bus.rpc_method import Call, Rep, Req
from kilonova.core.context import Context
from kilonova.core.errors import Unavailable

Handler = Callable[[Context, Any], Any]


class NoConsumer(Unavailable):
    """The message could not be delivered: no RPC server consumes the topic or has the address."""

    code, message = "nobody_serves", "No {topic} answers at {address}."
    is_outage = True
    _RECEIVER = "the server that got "

    @classmethod
    def for_missing_handler(cls, topic: str, call: str) -> NoConsumer:
        """Create the error with which an RPC server replies to a method that it has no handler for."""
        return cls(topic=topic, address=cls._RECEIVER + call)

    @property
    def is_response(self) -> bool:
        """Whether the error came from an RPC server that lacks the method, rather than from a failed delivery."""
        return str(self.details["address"]).startswith(self._RECEIVER)


class RpcTimeout(Unavailable):
    """The RPC call was sent, but no reply arrived in time. It may still have been executed."""

    code, message = "no_answer", "The {topic} did not answer {name} in {seconds} seconds."
    is_outage = True


class BrokerUnavailable(Unavailable):
    """Communication with the broker failed after all retries. It is unknown whether a reply was lost."""

    code, message = "no_broker", "The message broker cannot be reached."
    is_outage = True


class BrokerUnreachable(BrokerUnavailable):
    """No broker accepts connections at the configured addresses."""

    code, message = "broker_away", "The message broker at {brokers} does not answer: {reason}."


class Bus(Protocol):
    """The interface for sending and serving RPC messages.

    Both implementations serialize every message, so no code can rely on sharing an object.
    """

    def connect(self) -> None:
        """Open the connections for requests and replies; call once at startup. Raises BrokerUnavailable."""
        ...

    def call(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> Rep:
        """Send an RPC call and wait for its reply.

        row: the RPC method's declaration.
        to: the id of the agent to address.
        Raises the handler's domain error, NoConsumer, RpcTimeout or BrokerUnavailable.
        """
        ...

    def cast(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> None:
        """Send an RPC message without waiting for a reply.

        row: the RPC method's declaration. Raises NoConsumer if the message is known to be undeliverable.
        """
        ...

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        """Serve a topic's RPC methods with the given handlers. Returns a function that stops serving.

        address: an agent's id, so that messages can be sent to this agent alone.
        """
        ...

    def close(self) -> None:
        """Wait for running handlers to finish, then shut down the bus."""
        ...
