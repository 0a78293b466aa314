"""Flavors with a device profile: devices are scheduled, bound and released, and no kill leaks them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from kilonova.bus.guest import GuestSpec
from kilonova.clients.accelerators import HttpAccelerators
from kilonova.clients.auth import build_endpoint_lookup
from kilonova.clients.rest import EndpointNotFound, FixedToken, RemoteUnavailable, RestClient
from kilonova.compute import scheduling_dry_run
from kilonova.compute.accelerators import DeviceProfileUnusable
from kilonova.compute.scheduling_dry_run import DryRunRequest
from kilonova.compute.settings import ComputeSettings
from kilonova.core import ids
from kilonova.core.context import preserved
from kilonova.db.queries import build_requests
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.workflows.steps.accelerators import ABANDONED_AFTER_S
from tests.workflows.cloud import QUOTAS, Cloud
from tests.workflows.fake_cyborg import ADDRESS
from tests.workflows.fault_injection import take_over_workflows
from tests.workflows.harness import Crash
from tests.workflows.invariants import allocations, assert_stable, get_live_servers
from tests.workflows.scenarios import (
    PROFILE,
    add_accelerators,
    boot,
    booted,
    delete_all_servers,
    fault,
    remove,
    run_scenario,
    run_with_kills,
)

pytestmark = pytest.mark.slow(sample=7)


def accelerated(cloud: Cloud, count: int = 1, **values: Any) -> list[str]:
    return boot(cloud, count, flavor_ref="fpga", networks="none", **values)


def states(cloud: Cloud) -> list[str]:
    return sorted(arq["state"] for arq in cloud.cyborg.arqs.values())


# -- create ------------------------------------------------------------------------------------------------------------


def test_a_server_gets_the_devices_of_its_profile_on_its_host(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    add_accelerators(cloud)
    given: list[GuestSpec] = []
    spawn = SimulatedDriver.start

    def seen(driver: Any, host: str, guest: GuestSpec, *, paused: bool) -> Any:
        given.append(guest)
        return spawn(driver, host, guest, paused=paused)

    monkeypatch.setattr(SimulatedDriver, "start", seen)
    (uuid,) = accelerated(cloud)
    cloud.run()
    server = assert_stable(cloud)[uuid]
    fpga, gpu = (ids.derived_uuid(str(server.compute_id), kind) for kind in ("FPGA", "PGPU"))
    assert sorted((arq["device_rp_uuid"], arq["hostname"]) for arq in cloud.cyborg.arqs.values()) == sorted(
        [(fpga, server.node), (fpga, server.node), (gpu, server.node)]
    )
    assert {one[1:] for one in allocations(cloud) if one[1] in (fpga, gpu)} == {(fpga, "FPGA", 2), (gpu, "PGPU", 1)}
    assert {arq["project_id"] for arq in cloud.cyborg.arqs.values()} == {server.project_id}
    assert [one["attach_handle_info"] for one in given[0].accelerators] == [ADDRESS] * 3
    delete_all_servers(cloud)
    assert cloud.cyborg.arqs == {}


def test_a_request_has_the_groups_of_the_profile_by_their_numbers(cloud: Cloud) -> None:
    (uuid,) = accelerated(add_accelerators(cloud))
    first, second = build_requests.get_specs(cloud.api.cells.api, [uuid])[uuid].requested_resources
    assert (first.requester, first.resources, first.required) == ("device_profile_0", {"FPGA": 2}, ("CUSTOM_FAST",))
    assert (second.requester, second.resources, second.forbidden) == (
        "device_profile_1",
        {"PGPU": 1},
        ("CUSTOM_FAST",),
    )
    assert sum("device_profiles" in call for call in cloud.calls) == 1


@pytest.mark.parametrize(
    ("profiles", "why"),
    [
        ([], "there is none of that name"),
        ([PROFILE, PROFILE], "there are 2 of that name"),
        ([PROFILE | {"groups": []}], "it asks for no devices"),
        ([PROFILE | {"groups": [{"resources:FPGA": "many"}]}], "its group 0 has resources:FPGA=many"),
        ([PROFILE | {"groups": [{"trait:CUSTOM_FAST": "perhaps"}]}], "its group 0 has trait:CUSTOM_FAST=perhaps"),
        ([PROFILE | {"groups": [{"trait:CUSTOM_FAST": "required"}]}], "its group 0 has traits and asks for no device"),
    ],
)
def test_a_profile_that_cannot_be_used_is_refused_at_the_request(
    cloud: Cloud, profiles: list[dict[str, Any]], why: str
) -> None:
    add_accelerators(cloud).cyborg.profiles = profiles
    with pytest.raises(DeviceProfileUnusable, match=f"^Device profile crypto of the flavor cannot be used: {why}.$"):
        accelerated(cloud)
    cloud.run()
    assert assert_stable(cloud) == {}


def test_without_an_accelerator_service_in_the_catalogue_the_flavor_is_refused(cloud: Cloud) -> None:
    class Catalogue:
        def endpoint(self, types: Any, *_rest: Any) -> str:
            raise EndpointNotFound(service=types[0])

    endpoint = build_endpoint_lookup(Catalogue(), ("accelerator",))
    nothing: Any = None
    client = HttpAccelerators(RestClient("accelerator", endpoint, nothing, FixedToken("token")))
    add_accelerators(cloud).process.api = replace(cloud.api, accelerators=client)
    with pytest.raises(DeviceProfileUnusable, match="this cloud has no accelerator service"):
        accelerated(cloud)
    assert booted(cloud)


def test_an_unreachable_accelerator_service_fails_only_requests_that_need_it(cloud: Cloud) -> None:
    add_accelerators(cloud).away = {"accelerator"}
    with pytest.raises(RemoteUnavailable):
        accelerated(cloud)
    assert len(booted(cloud)) == len(assert_stable(cloud)) == 1
    delete_all_servers(cloud)


def test_simulations_and_capacities_ask_for_the_devices_too(cloud: Cloud) -> None:
    add_accelerators(cloud)
    with preserved():
        cloud.context.update_store()
        most = scheduling_dry_run.get_capacity(cloud.api, cloud.context, DryRunRequest(flavor="fpga"))
        assert most.fits == 8  # two a host
        cloud.cyborg.profiles = []
        with pytest.raises(DeviceProfileUnusable):
            scheduling_dry_run.simulate(cloud.api, cloud.context, DryRunRequest(flavor="fpga"), 1)


# -- build -------------------------------------------------------------------------------------------------------------


def test_a_binding_that_fails_ends_the_build_without_another_host(cloud: Cloud) -> None:
    add_accelerators(cloud)
    hosts = [row["uuid"] for row in cloud.placement.list_providers()]
    cloud.cyborg.refuses = {ids.derived_uuid(host, "PGPU") for host in hosts}
    (server,) = run_scenario(cloud, accelerated).values()
    assert (server.vm_state, cloud.spawns) == ("error", [])
    assert "could not be bound" in fault(cloud, server.uuid)
    assert sum(call.startswith("accelerator POST") for call in cloud.calls) == 1


def test_a_binding_that_fails_within_its_request_frees_the_devices_before_it(cloud: Cloud) -> None:
    cloud.cyborg.instant, cloud.cyborg.attach_handles = True, 1
    (server,) = run_scenario(add_accelerators(cloud), accelerated).values()
    assert (server.vm_state, cloud.spawns, cloud.cyborg.arqs) == ("error", [], {})
    assert "could not be bound" in fault(cloud, server.uuid)


def test_a_binding_that_never_ends_is_waited_for_as_long_as_set(clouds: Callable[..., Cloud]) -> None:
    cloud = add_accelerators(clouds(settings=ComputeSettings(quotas=QUOTAS, arq_binding_timeout=100)))
    cloud.hold_events = True
    begun = cloud.clock.seconds
    (server,) = run_scenario(cloud, accelerated).values()
    assert server.vm_state == "error"
    assert 99.9 <= cloud.clock.seconds - begun < 130
    assert "were not bound within 100 seconds" in fault(cloud, server.uuid)


def test_a_server_does_not_start_with_only_some_of_its_devices(cloud: Cloud, monkeypatch: pytest.MonkeyPatch) -> None:
    bind = HttpAccelerators.bind

    def interrupted(accelerators: Any, bindings: Any) -> None:
        bind(accelerators, bindings[:1])
        raise RemoteUnavailable(service="accelerator", reason="HTTP 500")

    monkeypatch.setattr(HttpAccelerators, "bind", interrupted)
    (server,) = run_scenario(add_accelerators(cloud), accelerated).values()
    assert (server.vm_state, cloud.spawns, cloud.cyborg.arqs) == ("error", [], {})
    assert "were not bound within" in fault(cloud, server.uuid)


def test_polling_makes_up_for_a_lost_event(cloud: Cloud) -> None:
    add_accelerators(cloud).hold_events = True
    accelerated(cloud)
    cloud.work()
    assert states(cloud) == ["BindStarted"] * 3
    cloud.cyborg.resolve()
    begun = cloud.clock.seconds
    cloud.run()
    assert [server.vm_state for server in assert_stable(cloud).values()] == ["active"]
    assert cloud.clock.seconds - begun < 40


def test_a_server_that_waits_for_its_devices_holds_no_thread_and_is_deleted(cloud: Cloud) -> None:
    add_accelerators(cloud).hold_events = True
    (uuid,) = accelerated(cloud)
    cloud.work()
    assert not cloud.process.pool.tasks
    remove(cloud, uuid)
    cloud.run()
    assert (assert_stable(cloud), cloud.cyborg.arqs) == ({}, {})


def test_the_next_host_gets_devices_of_its_own(cloud: Cloud) -> None:
    add_accelerators(cloud).hold_events = True
    (uuid,) = accelerated(cloud)
    cloud.work()
    (first,) = {arq["hostname"] for arq in cloud.cyborg.arqs.values()}
    cloud.bad_hosts = {str(first)}
    cloud.hold_events = False
    cloud.run()
    server = assert_stable(cloud)[uuid]
    assert (server.vm_state, server.host == first) == ("active", False)
    assert {arq["hostname"] for arq in cloud.cyborg.arqs.values()} == {server.node}


def test_a_profile_that_was_changed_meanwhile_ends_the_build(cloud: Cloud) -> None:
    (uuid,) = accelerated(add_accelerators(cloud))
    cloud.cyborg.profiles = [PROFILE | {"groups": [*PROFILE["groups"], {"resources:FPGA": "1"}]}]
    cloud.run()
    assert assert_stable(cloud)[uuid].vm_state == "error"
    assert "the device profile was changed" in fault(cloud, uuid)


def test_a_briefly_unreachable_service_is_retried(cloud: Cloud) -> None:
    accelerated(add_accelerators(cloud))
    cloud.away = {"accelerator"}
    cloud.run(until=lambda: cloud.clock.seconds > 0.5)
    cloud.away = set()
    cloud.run()
    assert [server.vm_state for server in assert_stable(cloud).values()] == ["active"]


def test_a_delete_during_an_outage_ends_in_error_and_succeeds_on_retry(cloud: Cloud) -> None:
    (uuid,) = accelerated(add_accelerators(cloud))
    cloud.run()
    cloud.away = {"accelerator"}
    remove(cloud, uuid)
    cloud.run()
    assert get_live_servers(cloud)[uuid][1].vm_state == "error"
    cloud.away = set()
    remove(cloud, uuid)
    cloud.run()
    assert (assert_stable(cloud), cloud.cyborg.arqs) == ({}, {})


# -- killed anywhere ---------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_delete_killed_anywhere_deletes_the_devices(cloud: Cloud) -> None:
    made: list[str] = []

    def before(cloud: Cloud) -> None:
        made[:] = accelerated(cloud)
        cloud.run()

    run_with_kills(add_accelerators(cloud), lambda cloud: remove(cloud, made[0]), before=before, stride=2)


def test_unjournaled_arqs_of_a_killed_build_are_removed_and_other_arqs_stay(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    made: list[str] = []
    create = HttpAccelerators.create_requests

    def killed(accelerators: Any, profile: str) -> list[dict[str, Any]]:
        found = create(accelerators, profile)
        if not made:
            made.extend(arq["uuid"] for arq in found)
            raise Crash
        return found

    others = [arq["uuid"] for arq in add_accelerators(cloud).accelerators.create_requests("crypto")]
    monkeypatch.setattr(HttpAccelerators, "create_requests", killed)
    accelerated(cloud)
    cloud.run()
    assert made
    assert set(others) < set(cloud.cyborg.arqs)
    assert not set(made) & set(cloud.cyborg.arqs)
    assert [cloud.accelerators.delete_request(arq) for arq in (*others, others[0])] == [True, True, True, False]
    assert [server.vm_state for server in assert_stable(cloud).values()] == ["active"]


def test_requests_that_a_conductor_makes_after_it_was_taken_over_are_taken_back(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    stalled: list[bool] = []
    create = HttpAccelerators.create_requests

    def late(accelerators: Any, profile: str) -> list[dict[str, Any]]:
        if not stalled:
            stalled.append(True)
            take_over_workflows(cloud)
        return create(accelerators, profile)

    monkeypatch.setattr(HttpAccelerators, "create_requests", late)
    begun = add_accelerators(cloud).clock.seconds
    alive = run_scenario(cloud, accelerated)
    assert [server.vm_state for server in alive.values()] == ["active"]
    assert cloud.clock.seconds - begun < ABANDONED_AFTER_S  # nothing was left that the other had to wait for
    delete_all_servers(cloud)


def test_requests_that_another_conductor_has_bound_in_this_moment_are_taken_as_bound(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    bind = HttpAccelerators.bind

    def late(accelerators: Any, bindings: Any) -> None:
        bind(accelerators, bindings)
        bind(accelerators, bindings)

    monkeypatch.setattr(HttpAccelerators, "bind", late)
    assert [server.vm_state for server in run_scenario(add_accelerators(cloud), accelerated).values()] == ["active"]


def test_a_conductor_that_was_taken_over_leaves_noted_requests_to_the_other(
    cloud: Cloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    stalled: list[bool] = []
    bind = HttpAccelerators.bind

    def late(accelerators: Any, bindings: Any) -> None:
        bind(accelerators, bindings)
        if not stalled:
            stalled.append(True)
            take_over_workflows(cloud)

    monkeypatch.setattr(HttpAccelerators, "bind", late)
    assert [server.vm_state for server in run_scenario(add_accelerators(cloud), accelerated).values()] == ["active"]
    assert stalled
    assert not [call for call in cloud.calls if call.startswith("accelerator DELETE")]
