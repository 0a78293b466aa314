"""Two conductors work on the same boot: one stalled, lost the workflow to the other, and then resumes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kilonova.compute.servers.storage import block_device_volumes
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.db.queries import build_requests, servers
from kilonova.workflows.create import boot as booting
from kilonova.workflows.steps import disks, ports
from tests.workflows.cloud import Cloud
from tests.workflows.fault_injection import take_over_workflows
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import boot, delete_all_servers, from_volume, remove, run_scenario, volume

pytestmark = pytest.mark.slow(sample=5)
Into = Callable[..., None]


def test_a_server_that_a_rival_puts_into_the_cell_at_this_moment_goes_on(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    real: Into = booting._insert_servers
    duplicates: list[bool] = []

    def twice(*args: Any) -> None:
        real(*args)
        with monkeypatch.context() as patch:
            patch.setattr(servers, "is_duplicate", note_duplicate)
            real(*args)

    is_duplicate = servers.is_duplicate

    def note_duplicate(error: Exception) -> bool:
        duplicates.append(is_duplicate(error))
        return duplicates[-1]

    monkeypatch.setattr(booting, "_insert_servers", twice)
    alive = run_scenario(cloud, lambda cloud: boot(cloud))
    assert duplicates == [True]
    assert {server.vm_state for server in alive.values()} == {"active"}
    delete_all_servers(cloud)


def test_a_server_that_another_conductor_maps_while_it_is_put_into_cell0_is_in_one_cell_at_most(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    map_to_cells, insert = booting._map_to_cells, booting._insert_servers
    chosen: list[dict[str, Any]] = []

    def broken(api: Any, run: Any, selections: dict[str, Any]) -> set[str]:
        if not chosen:
            chosen.append(selections)
            raise RuntimeError("injected")
        return map_to_cells(api, run, selections)

    def late(
        api: Any,
        run: Any,
        cell: str,
        waiting: list[build_requests.BuildRequest],
        selections: dict[str, Any],
        specs: dict[str, RequestSpec],
        fault: dict[str, Any] | None,
    ) -> None:
        if chosen:
            map_to_cells(api, run, chosen[0])
        insert(api, run, cell, waiting, selections, specs, fault)

    monkeypatch.setattr(booting, "_map_to_cells", broken)
    monkeypatch.setattr(booting, "_insert_servers", late)
    (uuid,) = boot(cloud)
    cloud.run()
    assert len(chosen) == 1
    (alive,) = assert_stable(cloud).values()  # with its allocation
    assert (alive.uuid, alive.vm_state, get_live_servers(cloud)[uuid][0]) == (uuid, "active", "cell1")
    delete_all_servers(cloud)


def test_a_server_that_is_deleted_after_its_spec_is_read_takes_no_other_with_it(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = build_requests.get_with_specs
    first, second = boot(cloud, 2)
    gone: list[str] = []

    def late(*args: Any) -> Any:
        found = read(*args)
        if not gone:
            gone.append(first)
            remove(cloud, first)
        return found

    monkeypatch.setattr(build_requests, "get_with_specs", late)
    cloud.run()
    assert gone
    alive = assert_stable(cloud)
    assert {uuid: server.vm_state for uuid, server in alive.items()} == {second: "active"}
    delete_all_servers(cloud)


def test_a_port_that_a_conductor_makes_after_it_was_taken_over_is_taken_back(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    stalled: list[str] = []
    create = type(cloud.network).create_port

    def late(network: Any, body: dict[str, Any]) -> dict[str, Any]:
        if not stalled:
            stalled.append(create(network, body)["id"])  # the rival's, who had looked and found none
            take_over_workflows(cloud)
        return create(network, body)

    monkeypatch.setattr(type(cloud.network), "create_port", late)
    alive = run_scenario(cloud, boot)
    assert [port["id"] for port in cloud.network.list_ports(device_id=next(iter(alive)))] == stalled
    assert {server.vm_state for server in alive.values()} == {"active"}
    delete_all_servers(cloud)


def test_a_volume_that_a_conductor_makes_after_it_was_taken_over_is_taken_back(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    stalled: list[str] = []
    create = type(cloud.volumes).create

    def late(volumes: Any, ctx: Any, **fields: Any) -> dict[str, Any]:
        if not stalled:
            stalled.append(create(volumes, ctx, **fields)["id"])
            take_over_workflows(cloud)
        return create(volumes, ctx, **fields)

    monkeypatch.setattr(type(cloud.volumes), "create", late)
    alive = run_scenario(cloud, lambda cloud: boot(cloud, devices=from_volume()))
    assert {server.vm_state for server in alive.values()} == {"active"}
    assert [one["id"] for one in cloud.volumes.list_volumes(cloud.context)] == stalled
    delete_all_servers(cloud)


@pytest.mark.parametrize("deleted", [False, True])
def test_a_late_port_that_the_rival_could_not_see_is_deleted(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, deleted: bool
) -> None:
    def lost(network: Any, body: dict[str, Any]) -> None:
        lose_workflows(cloud, body["device_id"], deleted=deleted)
        hide_from_next_listing(monkeypatch, type(network), "list_ports", ports, "ensure", "release", "release")

    before_first(monkeypatch, type(cloud.network), "create_port", lost)
    alive = run_scenario(cloud, boot)
    assert [server.vm_state for server in alive.values()] == ([] if deleted else ["active"])


@pytest.mark.parametrize("deleted", [False, True])
def test_a_late_volume_that_the_rival_could_not_see_is_deleted(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, deleted: bool
) -> None:
    def lost(volumes: Any, *_: Any, **fields: Any) -> None:
        lose_workflows(cloud, *get_live_servers(cloud), deleted=deleted)
        hide_from_next_listing(
            monkeypatch, type(volumes), "list_volumes", disks, "ensure_volume", "remove_created", "release"
        )

    before_first(monkeypatch, type(cloud.volumes), "create", lost)
    alive = run_scenario(cloud, lambda cloud: boot(cloud, devices=from_volume()))
    assert [server.vm_state for server in alive.values()] == ([] if deleted else ["active"])


@pytest.mark.parametrize("deleted", [False, True])
def test_a_late_attachment_that_the_rival_could_not_see_is_deleted(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch, deleted: bool
) -> None:
    def lost(volumes: Any, *_: Any, **fields: Any) -> None:
        lose_workflows(cloud, *get_live_servers(cloud), deleted=deleted)
        hide_from_next_listing(monkeypatch, type(volumes), "list_attachments", disks, "list_attachments")
        hide_from_next_listing(monkeypatch, type(volumes), "list_attachments", block_device_volumes, "detach", "detach")
        hide_from_next_listing(monkeypatch, type(volumes), "list_attachments", disks, "detach")

    def begin(cloud: Cloud) -> None:
        boot(cloud, devices=from_volume(made=False, flagged=False, volume_id=own))
        cloud.failing_spawns = 1  # the first attempt uses the reservation of the request
        before_first(monkeypatch, type(cloud.volumes), "create_attachment", lost)

    own = volume(cloud)
    cloud.own_volumes = frozenset((own,))
    alive = run_scenario(cloud, begin)
    assert [server.vm_state for server in alive.values()] == ([] if deleted else ["active"])


def test_a_late_claim_for_a_server_that_was_deleted_meanwhile_is_released(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lost(_bus: Any, _row: Any, request: Any, **_options: Any) -> None:
        lose_workflows(cloud, *request.servers, deleted=True)
        before_first(monkeypatch, booting, "_release_claims", lambda *_: None, instead=True)

    before_first(monkeypatch, type(cloud.api.bus), "call", lost)
    assert run_scenario(cloud, boot) == {}


def test_a_server_is_scheduled_again_if_a_late_request_has_claimed_a_host_for_it_at_the_same_time(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    call = type(cloud.api.bus).call
    before_first(monkeypatch, type(cloud.api.bus), "call", call)  # as a scheduler does that had stood still
    assert [server.vm_state for server in run_scenario(cloud, boot).values()] == ["active"]


def before_first(
    monkeypatch: pytest.MonkeyPatch, client: Any, name: str, act: Callable[..., Any], *, instead: bool = False
) -> None:
    """Do something just before the first call of a function, or instead of it: the caller stalls there."""
    call = getattr(client, name)

    def late(*args: Any, **options: Any) -> Any:
        monkeypatch.setattr(client, name, call)
        act(*args, **options)
        return None if instead else call(*args, **options)

    monkeypatch.setattr(client, name, late)


def hide_from_next_listing(
    monkeypatch: pytest.MonkeyPatch, client: Any, listing: str, module: Any, *names: str
) -> None:
    """Make a service's listing return nothing during the next call of each named function.

    This simulates a listing that was taken before the late request arrived.

    names: of functions in the module; a function that is named twice gets two empty lists.
    """
    left = list(names)

    def patched(name: str, function: Any) -> Any:
        def early(*args: Any, **options: Any) -> Any:
            if name not in left:
                return function(*args, **options)
            left.remove(name)
            with monkeypatch.context() as patch:
                patch.setattr(client, listing, lambda *_args, **_filters: [])
                return function(*args, **options)

        return early

    for name in set(names):
        monkeypatch.setattr(module, name, patched(name, getattr(module, name)))


def lose_workflows(cloud: Cloud, uuid: str, *, deleted: bool) -> None:
    """Another conductor adopts the server's workflows, after the user may have deleted the server."""
    if deleted:
        remove(cloud, uuid)
    take_over_workflows(cloud)
