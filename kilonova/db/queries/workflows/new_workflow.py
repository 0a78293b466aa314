"""Types that describe a workflow to insert into the journal: its parameters and its server action."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.core.data_classes import dataclass


class NoParams(msgspec.Struct, frozen=True):
    """The parameters of a workflow that needs none."""


class ActionRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The server action, such as a reboot, that a workflow carries out. It is stored with the workflow's parameters.

    row: the action's name in the declarations of server actions.
    action, event: names of the instance action and its event.
    host: the server's host when the action began.

    overrides: ids of the workflows that this action cancelled; None if written by release 0.1.0.
    answered: False while the API request still waits for an external service's response (`compute.crash_safe_call`).
    starts_during_call: ids of the workflows that began to start the guest while the request waited for that response.
    sealed_token: the user's encrypted token (`workflows.steps.user_token`).
    """

    row: str = ""
    action: str = ""
    event: str = ""
    host: str | None = None
    overrides: tuple[str, ...] | None = None
    answered: bool = True
    sealed_token: str | None = None
    starts_during_call: tuple[str, ...] = ()


NO_PARAMS = NoParams()
NO_ACTION = ActionRecord()


@dataclass(frozen=True, slots=True)
class NewWorkflow:
    """A workflow to be inserted into the journal.

    subject: the uuid of its server.
    params: the struct that the workflow declares.
    context: the result of `Context.to_message`.
    order: the server action that it carries out, if any.
    """

    id: str
    name: str
    subject: str
    params: msgspec.Struct | dict[str, Any]
    context: dict[str, Any]
    order: ActionRecord = NO_ACTION

    @property
    def document(self) -> dict[str, Any]:
        """The parameters and the action record merged into one JSON object, as the journal stores them."""
        return {**msgspec.to_builtins(self.params), **msgspec.to_builtins(self.order)}
