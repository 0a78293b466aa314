"""A volume never stays reserved or detaching: killed anywhere, it is attached to its server or free."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

import pytest

from kilonova.clients.rest import RemoteUnavailable
from kilonova.compute import crash_safe_call
from kilonova.compute.crash_safe_call import RequestHoldTimeout
from kilonova.compute.servers.storage.volume_attachments import AttachInvalid, DetachInvalid
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.core.errors import KilonovaError
from tests.support.stepping import get_stepper
from tests.support.waiting import advance
from tests.workflows.cloud import Cloud
from tests.workflows.invariants import assert_stable
from tests.workflows.scenarios import (
    attach,
    booted,
    detach,
)

pytestmark = pytest.mark.slow(sample=2)


def test_a_refusal_of_the_volume_service_is_answered_and_leaves_nothing(cloud: Cloud, disk: str) -> None:
    first, second = booted(cloud, 2)
    refusal = b'{"badRequest": {"code": 400, "message": "no luck"}}'
    cloud.refuse[("volume", "POST")] = "/attachments", 400, refusal
    with pytest.raises(AttachInvalid, match="no luck"):
        attach(cloud, first, disk)
    cloud.refuse.clear()
    attach(cloud, second, disk)
    cloud.run()
    cloud.refuse[("volume", "POST")] = "/action", 400, refusal
    with pytest.raises(DetachInvalid, match="no luck"):
        detach(cloud, second, disk)
    cloud.refuse.clear()
    alive = assert_stable(cloud)
    assert [entry["id"] for entry in alive[second].attachments] == [disk]


@pytest.mark.parametrize("ask", [attach, detach], ids=["attach", "detach"])
def test_when_the_volume_service_does_not_answer_nothing_changes(
    cloud: Cloud, disk: str, ask: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    (server,) = booted(cloud)
    if ask is detach:
        attach(cloud, server, disk)
        cloud.run()
    for name in ("create_attachment", "begin_detaching"):
        monkeypatch.setattr(
            type(cloud.volumes), name, lose_response_and_go_down(getattr(type(cloud.volumes), name), cloud)
        )
    with pytest.raises(KilonovaError, match="away"):
        ask(cloud, server, disk)
    cloud.away.clear()
    cloud.run()
    assert len(assert_stable(cloud, kept_volumes=cloud.own_volumes)[server].attachments) == (ask is detach)


@pytest.mark.parametrize("stalls", [False, True], ids=["lives", "stalls"])
def test_a_request_keeps_its_workflow_as_long_as_it_renews_its_hold(
    cloud: Cloud, disk: str, stalls: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    (server,) = booted(cloud)
    monkeypatch.setattr(crash_safe_call, "HOLD_S", 2)
    monkeypatch.setattr(crash_safe_call, "_RENEW_S", 60 if stalls else 0.02)
    create, taken = type(cloud.volumes).create_attachment, []

    def slow(volumes: Any, *args: Any, **more: Any) -> Any:
        for _ in range(23):
            get_stepper().clock.seconds += 0.1  # the database's clock
            advance(0.1)
        taken.append(cloud.process.conductor.engine.poll())
        cloud.process.pool.run()
        return create(volumes, *args, **more)

    monkeypatch.setattr(type(cloud.volumes), "create_attachment", slow)
    with pytest.raises(RequestHoldTimeout) if stalls else nullcontext():
        attach(cloud, server, disk)
    assert taken == [stalls]
    cloud.run()
    assert bool(assert_stable(cloud, kept_volumes=cloud.own_volumes)[server].attachments) is not stalls


@pytest.mark.slow(sample=4)
@pytest.mark.parametrize("ask", [attach, detach], ids=["attach", "detach"])
@pytest.mark.parametrize("lost", [1, 1000], ids=["one answer", "all answers"])
def test_what_the_guest_has_done_is_not_taken_back_because_an_answer_is_lost(
    cloud: Cloud, disk: str, ask: Callable[..., None], lost: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    (server,) = booted(cloud)
    if ask is detach:
        attach(cloud, server, disk)
        cloud.run()
    left = [lost]
    with monkeypatch.context() as patched:
        for name in ("complete_attachment", "delete_attachment"):
            patched.setattr(type(cloud.volumes), name, lose_responses(getattr(type(cloud.volumes), name), left))
        ask(cloud, server, disk)
        cloud.run()
    for _ in range(2):
        cloud.rounds.run("volumes")
        cloud.clock.seconds += GRACE_S + 1
    assert len(assert_stable(cloud, kept_volumes=cloud.own_volumes)[server].attachments) == (ask is attach)
    (guest,) = [one for host in cloud.driver.hosts() for one in cloud.driver._store.list_guests(host)]
    assert [one.volume_id for one in guest.spec.disks if one.volume_id] == ([disk] if ask is attach else [])


def lose_responses(call: Callable[..., Any], left: list[int]) -> Callable[..., Any]:
    """Wrap a volume service call so that it takes effect but its next `left[0]` responses are lost."""

    def lost(volumes: Any, *args: Any, **more: Any) -> Any:
        left[0] -= 1
        answer = call(volumes, *args, **more)
        if left[0] >= 0:
            raise RemoteUnavailable(service="volume", reason="the connection broke")
        return answer

    return lost


def lose_response_and_go_down(call: Callable[..., Any], cloud: Cloud) -> Callable[..., Any]:
    """Wrap a volume service call so that it takes effect and the service then becomes unreachable."""

    def lost(volumes: Any, *args: Any, **more: Any) -> Any:
        call(volumes, *args, **more)
        cloud.away.add("volume")
        return call(volumes, *args, **more)

    return lost
