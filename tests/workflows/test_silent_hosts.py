"""A host that falls silent may have run its commands, or get them when it returns. No server runs twice."""

from contextlib import contextmanager

import pytest

from kilonova.bus.calls import COMMANDS
from kilonova.bus.guest_commands import guest_activate, guest_power, guest_spawn, guest_unpack
from kilonova.core import clock, states
from kilonova.db.queries import services
from kilonova.db.queries.hosts import COMPUTE, assign_to_offline_agent
from tests.workflows.invariants import get_live_servers, running_twice
from tests.workflows.move_requests import after, force_down, migrate, offload, revert, shelve, unshelve
from tests.workflows.scenarios import boot, booted

AGENT = "agent-1"


@contextmanager
def cutting_off(cloud, monkeypatch, first, *, is_fenced=False):
    """Let a host fall silent at the command `first`, and yield its commands, which wait as they would in a broker."""
    waiting, cast = [], cloud.process.bus.cast

    def hold(row, request, *, to="", ctx=None):
        host = request.ticket.host if row.name in COMMANDS else None
        if not (host == waiting[0][1].ticket.host if waiting else row is first):
            return cast(row, request, to=to, ctx=ctx)
        assign_to_offline_agent(cloud.files["cell1"], "silent", [host], clock.after(-3600))  # again after a report
        with cloud.files["cell1"].write() as connection:
            service = services.find_service(connection, host, COMPUTE)
            services.set_forced_down(connection, service.id, forced_down=is_fenced)
        cloud.process.directory.clear_cache()
        return waiting.append((row, request))

    with monkeypatch.context() as patch:
        patch.setattr(cloud.process.bus, "cast", hold)
        yield waiting


def restart_agent(cloud, waiting):
    cloud.stop_agent()
    cloud.start_agent()
    for row, request in waiting:
        cloud.process.bus.cast(row, request, to=AGENT)
    cloud.process.pool.run()  # before the first heartbeat
    cloud.work()


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_returning_host_does_not_create_the_guest_of_a_build_that_went_on(clouds, monkeypatch, is_paused):
    cloud = clouds(slow_plug=is_paused)
    with cutting_off(cloud, monkeypatch, guest_spawn, is_fenced=not is_paused) as waiting:
        (uuid,) = boot(cloud)
        cloud.run()
    silent, server = waiting[0][1].ticket.host, get_live_servers(cloud)[uuid][1]
    assert (server.vm_state, server.host != silent) == (states.ACTIVE, True)
    restart_agent(cloud, waiting)
    assert (list(cloud.guests_on(silent)), running_twice(cloud)) == ([], [])


@pytest.mark.parametrize(
    ("before", "move", "first"),
    [((), migrate, guest_unpack), ((migrate,), revert, guest_activate), ((shelve, offload), unshelve, guest_spawn)],
    ids=["migrate", "revert", "unshelve"],
)
def test_a_returning_host_starts_no_guest_for_a_move_that_has_given_it_up(cloud, monkeypatch, before, move, first):
    uuid = after(cloud, booted(cloud)[0], *before).uuid
    with cutting_off(cloud, monkeypatch, first) as waiting:
        move(cloud, uuid)
        cloud.run()
    assert waiting[-1][1].ticket.undoing, "this agent serves all hosts, but a real one gets no other sign of it"
    restart_agent(cloud, waiting)
    assert {guest.power_state for guest in cloud.guests_on(waiting[0][1].ticket.host)} <= {states.SHUTDOWN}
    assert get_live_servers(cloud)[uuid][1].power_state == states.RUNNING


@pytest.mark.parametrize("start", [guest_spawn, guest_power], ids=lambda row: row.name)
def test_a_build_tries_no_other_host_until_a_silent_one_that_may_run_its_guest_is_off(clouds, monkeypatch, start):
    cloud = clouds(slow_plug=start is guest_power)
    with cutting_off(cloud, monkeypatch, start) as waiting:
        (uuid,) = boot(cloud)
        cloud.run(until=lambda: cloud.clock.seconds > 600)
        assert get_live_servers(cloud)[uuid][1].vm_state == states.BUILDING
        force_down(cloud, waiting[0][1].ticket.host)
        cloud.run()
    silent, server = waiting[0][1].ticket.host, get_live_servers(cloud)[uuid][1]
    assert (server.vm_state, server.host != silent) == (states.ACTIVE, True)
    restart_agent(cloud, waiting)
    assert running_twice(cloud) == []
