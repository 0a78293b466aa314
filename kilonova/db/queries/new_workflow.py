"""A workflow as it is handed to the journal: its parameters, and the action that it carries out."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import msgspec


class NoParams(msgspec.Struct, frozen=True):
    """The parameters of a workflow that needs none."""


class Order(msgspec.Struct, frozen=True, omit_defaults=True):
    """The action that a workflow carries out, journaled beside its parameters (`compute.servers.begin`).

    row: name in the table of actions. action, event: names of the instance action and its event. host: the server's at
    that moment. overrides: ids of the workflows that this one has cancelled; None in journals of release 0.1.0.
    answered: False until the request knows the answer of a service that it calls (`compute.journaled_call`).
    sealed_token: the user's, encrypted (`workflows.steps.user_token`).
    """

    row: str = ""
    action: str = ""
    event: str = ""
    host: str | None = None
    overrides: tuple[str, ...] | None = None
    answered: bool = True
    sealed_token: str | None = None


NO_PARAMS = NoParams()
NO_ORDER = Order()


@dataclass(frozen=True, slots=True)
class NewWorkflow:
    """A workflow to be inserted. subject: the uuid of its server. params: the struct that the workflow declares.

    context: from `Context.to_message`. order: the action that it carries out, if it is one's.
    """

    id: str
    name: str
    subject: str
    params: msgspec.Struct | dict[str, Any]
    context: dict[str, Any]
    order: Order = NO_ORDER

    @property
    def document(self) -> dict[str, Any]:
        """Parameters and order as the journal keeps them, in one object."""
        return {**msgspec.to_builtins(self.params), **msgspec.to_builtins(self.order)}
