"""The changePassword action: sets the administrator password in a running guest.

The guest agent is called during the request, so that the response reports whether the password was changed.
"""

from __future__ import annotations

import msgspec

from kilonova.bus.calls import SetAdminPassword, guest_password
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import agent_rpc
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, KilonovaError, Unavailable, Unsupported


class PasswordChangeFailed(Conflict):
    """The guest is not running, or its guest agent rejected the password."""

    code, message = "password_unchanged", "The administrator's password of instance {server} is unchanged: {reason}"


class PasswordChange(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `change_password`. refusal: why the change failed; empty on success."""

    refusal: str = ""


def change(api: ApiContext, ctx: Context, found: FoundServer, password: str) -> None:
    """Change the administrator password in the guest, and record the result as an instance action.

    Raises PasswordChangeFailed, NotInDriver if the hypervisor does not support it, and the errors of `actions.check`.
    """
    server, _ = require_cell(found)
    call = begin_call(api, ctx, found, "changePassword", lambda _connection: PasswordChange())
    refusal: KilonovaError | None = None
    with call.guard():
        try:
            agent_rpc.call_agent(
                api, ctx, server, guest_password, SetAdminPassword(server.host or "", server.uuid, password)
            )
        except Unavailable:
            raise  # the guest may have changed it
        except KilonovaError as error:
            refusal = error
    call.proceed(PasswordChange("" if refusal is None else refusal.text))
    if isinstance(refusal, Unsupported):
        raise refusal
    if refusal is not None:
        raise PasswordChangeFailed(server=server.uuid, reason=refusal.text)
