"""Builds the record that goes to a host with each command (`bus.saved_records`)."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.bus.guest_commands import CommandId
from kilonova.bus.saved_records import Stamp
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, json
from kilonova.db.queries import saved_records
from kilonova.db.queries.saved_records import Rows
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import ActiveRun

_SECRETS: Final = ("sealed_token", "sealed_password", "password")


def add_record(api: ApiContext, run: ActiveRun, ticket: CommandId) -> CommandId:
    """Return a command's ticket with the server's rows. Work without an instance action changes no record."""
    with api.cells.database(run.database).read() as connection:
        rows = saved_records.read(connection, run.subject)
    if not rows["instances"]:
        return ticket
    position, action = state_machine.get_position(run.checkpoint.step, run.checkpoint.log), run.order.action
    version, request = rows["instances"][0]["version"], run.ctx.request_id
    stamp = Stamp(run.database, run.id, run.epoch, position, action, request, version, clock.utcnow())
    return msgspec.structs.replace(ticket, stamp=stamp, record=saved_records.encode(_trim(rows)) if action else b"")


def _trim(rows: Rows) -> Rows:
    """Leave out the requests' secrets and the steps' timings, and all that its user has given a server that goes."""
    trimmed = rows | {"workflows": [_trim_workflow(row) for row in rows["workflows"]]}
    if any(row["name"] == "delete" for row in rows["workflows"]):
        trimmed["instance_extra"] = [row | {"user_data": None, "personality": None} for row in rows["instance_extra"]]
    return trimmed


def _trim_workflow(row: dict[str, Any]) -> dict[str, Any]:
    params = {key: value for key, value in json.loads(row["params"]).items() if key not in _SECRETS}
    return row | {"params": json.dump_str(params), "log": json.dump_str(json.loads(row["log"]) | {"timeline": []})}
