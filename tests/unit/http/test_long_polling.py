"""A GET of an object with a task in progress is answered when the task ends, without a thread that waits."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kilonova.core.context import Context
from kilonova.core.errors import NotFound
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import ComputeErrorFormat
from kilonova.http.long_polling import TaskWaits
from kilonova.http.operation import LOG_FIELDS, AnyOp, Op, Request
from kilonova.http.server.settings import ServerSettings
from tests.support.waiting import wait_until
from tests.unit.http.raw_http import client, listening, until_closed

pytestmark = pytest.mark.integration


class SampleService:
    """A single-threaded sample service. Its resources are plums, and ripening is their running task."""

    def __init__(self, waits: TaskWaits) -> None:
        ops: tuple[AnyOp, ...] = (
            Op("GET", "/plums/{id}", self.show, target=self.find, task_on=self.task_on, errors=(404,)),
            Op("GET", "/plums", lambda req: self.plums),
        )
        self.waits, self.plums = waits, {"blue": "ripening", "red": "ripe"}
        self.app = App(HttpService[Any]("orchard", ops, None, ComputeErrorFormat()))
        self.read, self.waited = threading.Event(), 0.0

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        environ["kilonova.context"] = Context(user_id=environ.get("HTTP_USER", "u"), overwrite=False)
        self.waited = environ.get(LOG_FIELDS, {}).get("waited", 0.0)
        return self.app(environ, start_response)

    def find(self, req: Request[Any, None]) -> str:
        if req.path["id"] not in self.plums:
            raise NotFound
        return req.path["id"]

    def task_on(self, req: Request[Any, str]) -> str | None:
        busy = self.plums[req.target] == "ripening"
        self.read.set()
        return req.target if busy else None

    def show(self, req: Request[Any, str]) -> dict[str, str]:
        return {req.target: self.plums[req.target]}

    def ripen(self, *plums: str) -> None:
        """End the running task of these plums."""
        self.plums |= dict.fromkeys(plums, "ripe")
        self.waits.notify_task_ended(plums)


@contextmanager
def orchard(most: int = 10, longest: float = 3600) -> Iterator[tuple[SampleService, int]]:
    served = SampleService(TaskWaits(most, longest))
    with listening(served, ServerSettings(workers=1, most_workers=1), waits=served.waits) as port:
        yield served, port


def begin(port: int, path: str, *headers: str) -> Any:
    """Send a GET."""
    lines = (f"GET {path} HTTP/1.1", "Host: h", "Connection: close", *headers, "", "")
    return client(port, "\r\n".join(lines).encode())


def answer(connection: Any) -> Any:
    return json.loads(until_closed(connection).partition(b"\r\n\r\n")[2])


def get(port: int, path: str, *headers: str) -> Any:
    return answer(begin(port, path, *headers))


def test_the_answer_comes_when_the_task_ends_and_shows_what_came_of_it() -> None:
    with orchard() as (served, port):
        waiting = begin(port, "/plums/blue")
        assert served.read.wait(60)
        assert get(port, "/plums")["blue"] == "ripening"  # the only thread is free
        served.ripen("blue")
        assert answer(waiting) == {"blue": "ripe"}
        assert served.waited > 0


def test_a_task_that_ends_between_the_look_and_the_wait_is_not_missed() -> None:
    with orchard() as (served, port):
        look = served.task_on

        def ends_meanwhile(req: Request[Any, str]) -> str | None:
            found = look(req)
            served.ripen("blue")
            return found

        object.__setattr__(served.app.service.ops[0], "task_on", ends_meanwhile)
        assert get(port, "/plums/blue") == {"blue": "ripe"}


def test_an_object_that_its_task_deletes_is_not_found() -> None:
    with orchard() as (served, port):
        waiting = begin(port, "/plums/blue")
        assert served.read.wait(60)
        del served.plums["blue"]
        served.waits.notify_task_ended(("blue",))
        assert answer(waiting)["itemNotFound"]["code"] == 404


def test_a_task_that_does_not_end_is_shown_in_time_and_its_user_does_not_wait_again() -> None:
    with orchard(longest=0.1) as (served, port):
        assert get(port, "/plums/blue") == {"blue": "ripening"}
        assert served.waited >= 0.1
        assert get(port, "/plums/blue") == {"blue": "ripening"}
        assert served.waited == 0
        get(port, "/plums/blue", "User: another")
        assert served.waited
        served.waits.notify_task_ended(("blue",))  # and another task begins
        get(port, "/plums/blue")
        assert served.waited


@pytest.mark.parametrize(
    ("path", "headers"),
    [("/plums/red", ()), ("/plums", ()), ("/plums/blue", ("Prefer: respond-async, Wait = 0",))],
    ids=["without a task", "a list", "a client that does not want to"],
)
def test_nobody_waits_without_need(path: str, headers: tuple[str, ...]) -> None:
    with orchard() as (served, port):
        get(port, path, *headers)
        assert served.waited == 0


def test_only_so_many_wait_and_their_places_become_free_again() -> None:
    with orchard(most=2) as (served, port):
        waiting = [begin(port, "/plums/blue", f"User: {user}") for user in "ab"]
        wait_until(lambda: served.waits._waiting == 2)
        assert get(port, "/plums/blue", "User: c") == {"blue": "ripening"}
        served.ripen("blue")
        assert [answer(one) for one in waiting] == [{"blue": "ripe"}] * 2
        assert served.waits._waiting == 0
