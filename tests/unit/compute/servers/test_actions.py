"""Preconditions of server actions, and the workflows that a later action cancels."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.compute import hosts
from kilonova.compute.servers import actions
from kilonova.compute.servers.actions import ACTIONS, ROWS, HostDown, ServerLocked, WrongState
from kilonova.compute.servers.guest_features import FeatureUnsupported
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.server import Server
from kilonova.db.queries.hosts import HostAgent
from tests.unit.db.sample_rows import server

API: Any = None  # nothing of it is used but by the check of a host
MEMBER, ADMIN = Context(overwrite=False), Context(is_admin=True, overwrite=False)


def running(**changes: Any) -> Server:
    values = {"vm_state": states.ACTIVE, "task_state": None, "host": "h1", "launched_at": clock.utcnow()}
    return server("s", **(values | changes))


@pytest.mark.parametrize(
    ("action", "flavor", "image", "feature"),
    [
        ("suspend", {"hw:mem_encryption": "true"}, {}, "encrypted memory"),
        ("suspend", {}, {"image_hw_mem_encryption": "True"}, "encrypted memory"),
        ("suspend", {"accel:device_profile": "fpga"}, {}, "accelerators"),
        ("rescue", {"hw:tpm_version": "2.0"}, {}, "an emulated TPM"),
    ],
)
def test_an_action_is_refused_for_a_feature_that_it_does_not_support(
    action: str, flavor: dict[str, str], image: dict[str, str], feature: str
) -> None:
    found = running(flavor={"extra_specs": flavor}, system_metadata=image)
    with pytest.raises(FeatureUnsupported, match=feature):
        actions.check(API, ROWS[action], found, MEMBER)
    actions.check(API, ROWS["pause"], found, MEMBER)


def test_a_feature_is_refused_before_a_lock_and_a_lock_before_a_state() -> None:
    found = running(flavor={"extra_specs": {"accel:device_profile": "fpga"}}, locked_by="owner", vm_state=states.PAUSED)
    with pytest.raises(FeatureUnsupported):
        actions.check(API, ROWS["suspend"], found, MEMBER)
    with pytest.raises(ServerLocked):
        actions.check(API, ROWS["pause"], found, MEMBER)
    with pytest.raises(WrongState, match="vm_state paused"):
        actions.check(API, ROWS["pause"], found, ADMIN)


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("os-start", "start"),
        ("reboot-soft", "reboot"),
        ("attach-volume", "attach_volume"),
        ("metadata", "update metadata"),
    ],
)
def test_a_refusal_calls_the_action_what_nova_calls_it(name: str, shown: str) -> None:
    with pytest.raises(WrongState, match=rf"^Cannot '{shown}' instance \S+ while it is in vm_state rescued$"):
        actions.check(API, ROWS[name], running(vm_state=states.RESCUED), MEMBER)


def test_a_volume_is_detached_only_while_the_host_is_up_or_when_there_is_none(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    row = ROWS["detach-volume"]
    monkeypatch.setattr(hosts, "get_agent_uncached", lambda _api, host: HostAgent("a", 1, host != "down", True))
    with pytest.raises(HostDown, match="down"):
        actions.check(API, row, running(host="down"), MEMBER)
    actions.check(API, row, running(), MEMBER)
    actions.check(API, row, running(host=None, vm_state=states.SHELVED_OFFLOADED), MEMBER)


def test_a_delete_cancels_every_workflow_and_other_actions_those_that_held_the_task_state() -> None:
    assert actions.get_overridden_workflows(ROWS["delete"]) is None
    with_task = {row.workflow for row in ACTIONS if row.workflow and row.task_state and row.workflow != "delete"}
    assert set(actions.get_overridden_workflows(ROWS["reboot-hard"]) or ()) == with_task
    assert actions.get_overridden_workflows(ROWS["attach-volume"]) == ()
