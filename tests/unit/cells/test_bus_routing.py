"""Every message goes to the bus of the cell it is for, and one address is opened once."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kilonova.bus import calls
from kilonova.bus.interface import BrokerUnavailable, Handler, NoConsumer
from kilonova.cells.bus_routing import CellBuses
from tests.support.waiting import wait_until


class RecordingBus:
    """A fake bus that records its calls, casts and served topics."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.got: list[Any] = []
        self.closed = False

    def connect(self) -> None: ...

    def call(self, row: Any, request: Any, *, to: str = "", ctx: Any = None) -> Any:
        self.got.append((row.name, request, to))
        return self.name

    def cast(self, row: Any, request: Any, *, to: str = "", ctx: Any = None) -> None:
        self.got.append((row.name, request, to))

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        self.got.append((topic, tuple(handlers), address))
        return lambda: None

    def close(self) -> None:
        self.closed = True


@pytest.fixture
def heard() -> dict[str, RecordingBus]:
    return {"top": RecordingBus("top")}


@pytest.fixture
def buses(heard: dict[str, RecordingBus]) -> CellBuses:
    def open_bus(address: str) -> RecordingBus:
        assert address not in heard
        heard[address] = RecordingBus(address)
        return heard[address]

    return CellBuses(
        heard["top"],
        open_bus,
        {"api": None, "c1": "amqp://one", "c2": "amqp://two", "c3": None}.__getitem__,
        {"a2": "c2"}.get,
    )


def test_a_wake_up_goes_to_the_conductors_of_its_database(buses: CellBuses, heard: dict[str, RecordingBus]) -> None:
    for database in ("api", "c1", "c2", "c3", "c1"):
        buses.cast(calls.wake_workflow, calls.WakeWorkflow(database, "w"))
    buses.close()
    assert [one[1].database for one in heard["top"].got] == ["api", "c3"]
    assert [one[1].database for one in heard["amqp://one"].got] == ["c1", "c1"]
    assert [one[1].database for one in heard["amqp://two"].got] == ["c2"]


@pytest.mark.integration
@pytest.mark.parametrize("first", ["api", "c1"])
def test_a_wake_up_does_not_wait_for_a_broker(buses: CellBuses, heard: dict[str, RecordingBus], first: str) -> None:
    hung, responds = buses.get_bus(first), threading.Event()
    hung.cast = lambda *_, **__: responds.wait()
    for database in (first, first, "c2"):
        buses.cast(calls.wake_workflow, calls.WakeWorkflow(database, "w"))
    wait_until(lambda: "amqp://two" in heard and heard["amqp://two"].got, 30)
    responds.set()
    buses.close()


def test_events_are_split_by_cell(buses: CellBuses, heard: dict[str, RecordingBus]) -> None:
    events = calls.Events(tuple(calls.Event(cell, f"s{n}", "x") for n, cell in enumerate(("c1", "c2", "c1"))))
    buses.cast(calls.deliver_events, events)
    assert [event.server for event in heard["amqp://one"].got[0][1].events] == ["s0", "s2"]
    assert [event.server for event in heard["amqp://two"].got[0][1].events] == ["s1"]


def test_a_call_to_an_agent_goes_to_the_cell_it_is_in(buses: CellBuses, heard: dict[str, RecordingBus]) -> None:
    answer: Any = buses.call(calls.console_output, calls.GetConsoleOutput("h", "s"), to="a2")
    assert answer == "amqp://two"
    with pytest.raises(NoConsumer):
        buses.call(calls.console_output, calls.GetConsoleOutput("h", "s"), to="nobody")


def test_the_scheduler_is_in_the_region(buses: CellBuses, heard: dict[str, RecordingBus]) -> None:
    buses.cast(calls.hosts_changed, calls.HostsChanged())
    assert heard["top"].got[0][0] == "hosts_changed"


@pytest.mark.integration
def test_a_process_of_a_cell_reaches_the_region(heard: dict[str, RecordingBus]) -> None:
    def open_bus(address: str) -> RecordingBus:
        return heard.setdefault(address, RecordingBus(address))

    of_cell = CellBuses(heard["top"], open_bus, {"api": "amqp://region", "c1": None}.__getitem__, {"a1": "c1"}.get)
    of_cell.cast(calls.hosts_changed, calls.HostsChanged())
    of_cell.cast(calls.wake_workflow, calls.WakeWorkflow("api", "w"))
    of_cell.call(calls.console_output, calls.GetConsoleOutput("h", "s"), to="a1")
    of_cell.close()
    assert [one[0] for one in heard["amqp://region"].got] == ["hosts_changed", "wake_workflow"]
    assert [one[0] for one in heard["top"].got] == ["console_output"]


def test_a_bus_that_could_not_be_opened_is_tried_again(heard: dict[str, RecordingBus]) -> None:
    answers: list[Any] = [BrokerUnavailable(), RecordingBus("amqp://one")]

    def open_bus(address: str) -> RecordingBus:
        found = answers.pop(0)
        if isinstance(found, Exception):
            raise found
        return found

    buses = CellBuses(heard["top"], open_bus, {"c1": "amqp://one"}.__getitem__, lambda _agent: None)
    events = calls.Events((calls.Event("c1", "s", "x"),))
    with pytest.raises(BrokerUnavailable):
        buses.cast(calls.deliver_events, events)
    buses.cast(calls.deliver_events, events)
    assert answers == []


@pytest.mark.integration
def test_closing_closes_every_bus(buses: CellBuses, heard: dict[str, RecordingBus]) -> None:
    buses.cast(calls.wake_workflow, calls.WakeWorkflow("c1", "w"))
    buses.close()
    assert all(bus.closed for bus in heard.values())


@pytest.mark.integration
def test_threads_that_wait_for_a_silent_broker_share_one_timeout():
    waiting, lock, attempts = [], threading.Lock(), []

    class Lock:
        def __enter__(self):
            waiting.append(1)
            lock.acquire()

        def __exit__(self, *_):
            lock.release()

    def time_out(url):
        attempts.append(url)
        wait_until(lambda: len(waiting) >= 4)
        raise BrokerUnavailable

    buses = CellBuses(None, time_out, lambda _cell: "url", lambda _agent: None)
    buses._opening["url"] = Lock()
    with ThreadPoolExecutor(4) as pool:
        errors = [future.exception() for future in [pool.submit(buses.get_bus, "cell") for _ in range(4)]]
    assert ([type(error) for error in errors], len(attempts)) == ([BrokerUnavailable] * 4, 1)
    with pytest.raises(BrokerUnavailable):
        buses.get_bus("cell")
    assert len(attempts) == 2
