"""`Call`, the declaration of an RPC method: its topic, its message types and its timeout."""

from __future__ import annotations

from typing import Generic, Literal, TypeVar

import msgspec

from kilonova.core.data_classes import dataclass

Req = TypeVar("Req", bound=msgspec.Struct)
Rep = TypeVar("Rep", bound="msgspec.Struct | None")


@dataclass(frozen=True, slots=True)
class Call(Generic[Req, Rep]):
    """The declaration of one RPC method.

    topic: the service that handles it; an agent is addressed by its id, the other services by topic alone.
    timeout: "short" is `rpc_response_timeout`, "long" is `long_rpc_timeout`, and "heartbeat" is at most 20 seconds;
        casts have none.
    urgent: the agent runs the command immediately, even while another command for the same server is running.
    """

    name: str
    topic: Literal["conductor", "scheduler", "agent"]
    request: type[Req]
    reply: type[Rep] | None = None
    kind: Literal["call", "cast"] = "cast"
    timeout: Literal["heartbeat", "short", "long"] = "short"
    urgent: bool = False

    @property
    def is_command(self) -> bool:
        """Whether this method is a command: a cast from a workflow to an agent that carries a `CommandId`.

        The agent sends a command's result back with the method `command_report`.
        """
        return self.topic == "agent" and "ticket" in self.request.__struct_fields__
