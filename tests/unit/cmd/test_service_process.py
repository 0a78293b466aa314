"""Service start-up: it waits for unavailable dependencies, and reports permanent errors in one sentence."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.cmd.support import service_process
from kilonova.conf.load import ConfigError
from kilonova.core.errors import Unavailable
from kilonova.sql.engine import Database
from tests.support.waiting import TIMEOUT


class Service:
    """A service whose start may fail."""

    base_url = "http://127.0.0.1:1"

    def __init__(self, fails: Callable[[], None] = lambda: None) -> None:
        self.state, self._fails = "built", fails

    def start(self) -> None:
        self.state = "started"
        self._fails()

    def stop(self) -> None:
        self.state = "stopped"


class ScriptedFactory:
    """A service factory that returns the given services in order, and raises those outcomes that are exceptions."""

    def __init__(self, *outcomes: Service | Exception) -> None:
        self.outcomes = list(outcomes)

    def __call__(self, _conf: Any) -> Any:
        outcome = self.outcomes.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_process, "_RETRY_SECONDS", 0.0)


def start(build: ScriptedFactory, stopped: threading.Event | None = None) -> Any:
    return service_process._start_with_retries("api", None, build, stopped or threading.Event())


def database_away(tmp_path: Path) -> None:
    with Database(f"sqlite:///{tmp_path}/no/x.db").read():
        pass


def test_an_unreachable_dependency_is_waited_for_and_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    first = Service(lambda: database_away(tmp_path))
    last = Service()
    assert start(ScriptedFactory(Unavailable("The broker is away."), first, last)) is last
    assert (first.state, last.state) == ("stopped", "started")
    assert capsys.readouterr().out.splitlines() == [
        "kilonova api waits: The broker is away.",
        "kilonova api waits: The database does not answer: unable to open database file.",
    ]


def test_a_start_that_loses_a_deadlock_is_repeated(capsys):
    last = Service()
    assert (
        start(ScriptedFactory(sa.exc.OperationalError("COMMIT", None, Exception(1213, "Deadlock found")), last)) is last
    )
    assert capsys.readouterr().out == "kilonova api waits: Another process was changing the same data.\n"


def test_a_stop_request_ends_the_wait() -> None:
    stopped = threading.Event()

    def away() -> None:
        stopped.set()
        raise Unavailable("Nobody is there.")

    assert start(ScriptedFactory(Service(away)), stopped) is None


@pytest.mark.parametrize(
    ("error", "kind", "words"),
    [
        (ConfigError("transport_url is wrong"), service_process.BadConfiguration, "transport_url is wrong"),
        (RuntimeError("a defect"), RuntimeError, "a defect"),
    ],
)
def test_a_permanent_error_is_reported_at_once(error: Exception, kind: type[Exception], words: str) -> None:
    with pytest.raises(kind, match=words):
        start(ScriptedFactory(error, Service()))


def test_an_address_that_is_taken_is_named_and_the_service_stopped() -> None:
    def taken() -> None:
        raise OSError(98, "Address already in use")

    service = Service(taken)
    with pytest.raises(service_process.AddressUnusable, match=r"at http://127.0.0.1:1: address already in use"):
        start(ScriptedFactory(service))
    assert service.state == "stopped"


@pytest.mark.integration
@pytest.mark.background_errors
def test_a_reloadable_service_reloads_on_each_request(caplog: pytest.LogCaptureFixture) -> None:
    asked, done = threading.Event(), threading.Semaphore(0)
    fails = [True, False]

    def reload() -> None:
        done.release()
        if fails.pop(0):
            raise RuntimeError("the database is away")

    threading.Thread(target=service_process.run_reload_loop, args=(reload, asked), daemon=True).start()
    for _ in range(2):
        asked.set()
        assert done.acquire(timeout=TIMEOUT), "the one that failed did not end it"


SERVICE = """
import argparse, signal, sys
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # it is ignored where the tests run under nohup
from kilonova.cmd.support import service_process
from kilonova.wiring import process_components
reload = (lambda: print("again", flush=True)) if sys.argv[1] == "reloads" else None
made = lambda _conf: process_components.create_process([], [], reload)
sys.exit(service_process.run("scheduler", argparse.Namespace(config_file=[]), made, reloads=reload is not None))
"""


@pytest.mark.integration
@pytest.mark.parametrize(("kind", "said", "code"), [("reloads", "again", 0), ("other", "", -signal.SIGHUP)])
def test_sighup_reloads_reloadable_services_and_stops_the_others(kind: str, said: str, code: int) -> None:
    command = [sys.executable, "-c", SERVICE, kind]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as made:
        assert made.stdout.readline().startswith("ready: ")
        made.send_signal(signal.SIGHUP)
        assert made.stdout.readline().strip() == said
        made.terminate()
        assert made.wait(TIMEOUT) == code
