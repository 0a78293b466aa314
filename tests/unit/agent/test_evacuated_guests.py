"""An agent starts no guest that is evacuated from its host, also if the command has waited in the broker."""

from contextlib import closing

import pytest

from kilonova.agent.commands import CommandUnfinished
from kilonova.agent.evacuated_guests import EvacuatedGuests
from kilonova.bus.guest_commands import CommandId, Power, guest_power
from kilonova.virt.driver import GuestUnharmed
from kilonova.virt.simulated.driver import SimulatedDriver

HOST = "sim-0001"


@pytest.fixture
def guests(tmp_path):
    with closing(SimulatedDriver(str(tmp_path / "guests.db"))) as driver:
        yield EvacuatedGuests(driver, lambda: None)


def check(guests, server, state="running"):
    try:
        guests.check(guest_power, Power(CommandId("cell", f"start {server}", "power", 1, 1, server, HOST), state))
    except CommandUnfinished:
        return "deferred"
    except GuestUnharmed:
        return "refused"
    return "runs"


def beat(guests, *servers):
    guests.begin_heartbeat()
    guests.update((server, HOST) for server in servers)


def test_a_start_waits_for_the_first_heartbeat_and_a_stop_does_not(guests):
    assert [check(guests, "left"), check(guests, "kept"), check(guests, "left", "shutdown")] == [
        "deferred",
        "deferred",
        "runs",
    ]
    beat(guests, "left")
    assert (check(guests, "left"), check(guests, "kept"), guests.is_awaited) == ("refused", "runs", False)


def test_a_start_is_not_refused_for_a_reply_that_is_older_than_the_command(guests):
    beat(guests, "back")
    guests.begin_heartbeat()
    assert check(guests, "back") == "deferred"
    guests.update([("back", HOST)])
    assert (check(guests, "back"), guests.is_awaited) == ("deferred", True)
    beat(guests)
    assert check(guests, "back") == "runs"
