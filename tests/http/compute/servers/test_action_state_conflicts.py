"""An action that the server's state does not allow returns 409 with the reason, and changes nothing.

`tests/contract/test_server_actions.py` covers every state and action; this tests how the error reaches the user.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import pytest

from kilonova.compute.servers.actions import ROWS
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.engine import Database
from tests.contract.action_table import ACTIONS, VM_STATES
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete

BODIES: Final[dict[str, tuple[str, Any]]] = {
    "reboot-soft": ("reboot", {"type": "SOFT"}),
    "reboot-hard": ("reboot", {"type": "HARD"}),
    "createImage": ("createImage", {"name": "picture"}),
    "createBackup": ("createBackup", {"name": "b", "backup_type": "daily", "rotation": 1}),
    "changePassword": ("changePassword", {"adminPass": "secret"}),
    "resize": ("resize", {"flavorRef": "1"}),
} | {
    name: (name, None)
    for name in (
        "os-start", "os-stop", "pause", "unpause", "suspend", "resume", "rescue", "unrescue", "restore", "shelve",
        "shelveOffload", "unshelve", "migrate", "confirmResize", "revertResize", "trigger_crash_dump",
    )
}  # fmt: skip
"""Requests by the action's row."""


@pytest.fixture(scope="module")
def uuid(demo: ComputeClient) -> Iterator[str]:
    made = str(boot_bare(demo)["id"])
    yield made
    delete(demo, made)


@pytest.mark.parametrize("name", [name for name in BODIES if name in ROWS])
def test_a_refusal_says_why_and_changes_nothing(
    name: str, uuid: str, demo: ComputeClient, admin: ComputeClient, cell: Database
) -> None:
    client = (admin if name in ("migrate", "shelveOffload") else demo).at("2.37")
    history = f"/servers/{uuid}/os-instance-actions"
    before = client.get(history)
    key, body = BODIES[name]
    cases = [(vm_state, None) for vm_state in VM_STATES if vm_state != "deleted"] + [
        (ACTIONS[name].vm_states[0], "image_uploading")
    ]
    try:
        for vm_state, task in cases:
            text = ACTIONS[name].refusal(uuid, vm_state, task)
            if text is not None and (name, vm_state) != ("unshelve", "shelved"):  # which has a row of its own
                was = _set_state(cell, uuid, vm_state, task)
                assert client.refused(409, "POST", f"/servers/{uuid}/action", {key: body}) == text
                assert servers.get(cell, uuid) == was
    finally:
        _set_state(cell, uuid, "active", None)
    assert client.get(history) == before


def _set_state(cell: Database, uuid: str, vm_state: str, task: str | None) -> Server:
    with cell.write() as connection:
        assert servers.update(connection, uuid, {"vm_state": vm_state, "task_state": task})
        found = servers.read(connection, uuid)
    assert found is not None
    return found
