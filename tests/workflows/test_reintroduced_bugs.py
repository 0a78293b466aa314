"""Reintroduces known bugs to show that the tests of `test_every_workflow.py` detect them."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.actions import ACTIONS, Action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.storage import volume_attachments
from kilonova.compute.servers.storage.volume_attachments import VolumeParams
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.server import BlockDevice
from kilonova.db.queries import block_devices
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.create import build
from kilonova.workflows.engine.step import NOTHING, NoParams, NoState, Step, Workflow
from tests.workflows import fault_injection
from tests.workflows.fault_injection import DELETE, disturb, overrides_of
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.workflow_scenarios import BY_NAME, list_missing_scenarios

pytestmark = pytest.mark.slow


def test_an_undo_that_forgets_the_allocation(runner: ScenarioRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    def forgetful(api: Any, run: Any) -> None:
        return None

    monkeypatch.setattr(build.unclaim, "__code__", forgetful.__code__)
    with pytest.raises(AssertionError, match=r"build_with_accelerators, failed [\s\S]*VCPU"):
        fault_injection.fail(runner, BY_NAME["build_with_accelerators"])


def test_a_workflow_that_a_delete_does_not_cancel(runner: ScenarioRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    others = {row.workflow for row in ACTIONS}
    monkeypatch.setattr(actions, "get_overridden_workflows", lambda _row: others)
    with pytest.raises(AssertionError, match="build_with_accelerators, deleted after"):
        disturb(runner, BY_NAME["build_with_accelerators"], DELETE)


def test_a_volume_that_is_reserved_before_anything_is_journaled(
    runner: ScenarioRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    def attach(api: ApiContext, ctx: Context, found: FoundServer, volume_id: str, **_options: Any) -> None:
        server, cell = require_cell(found)
        reserved = api.volumes.create_attachment(ctx, volume_id, server.uuid)["id"]
        device = BlockDevice(
            uuid=ids.new_uuid(),
            source_type="volume",
            destination_type="volume",
            device_name="/dev/vdx",
            volume_id=volume_id,
            attachment_id=reserved,
        )
        with api.cells.database(cell).write() as connection:
            block_devices.insert(connection, server.uuid, [device])
        start_action(api, ctx, found, "attach-volume", VolumeParams(device))

    monkeypatch.setattr(volume_attachments, "attach", attach)
    with pytest.raises(AssertionError, match="attach-volume, killed after volume POST"):
        fault_injection.kill(runner, BY_NAME["attach-volume"])


def test_a_pause_that_ends_after_a_later_hard_reboot(runner: ScenarioRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    pause = BY_NAME["pause"]
    (reboot,) = overrides_of(pause)
    monkeypatch.setattr(actions, "get_overridden_workflows", lambda _row: ())
    with pytest.raises(AssertionError, match="pause, overridden by reboot-hard after"):
        disturb(runner, pause, reboot)


def test_a_workflow_or_an_action_without_a_scenario() -> None:
    new = Workflow("new", NoParams, NoState, (Step("work", NOTHING, NOTHING),))
    first, second = list_missing_scenarios((*WORKFLOWS, new), (*ACTIONS, Action("newer", "newer", workflow="power")))
    assert first.startswith('No scenario runs the action newer: add Scenario("newer", ')
    assert second.startswith('No scenario runs the workflow new: add Scenario("new", ')
    assert "tests/workflows/workflow_scenarios.py" in first
