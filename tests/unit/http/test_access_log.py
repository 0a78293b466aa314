"""Access log lines include the fields that handlers add; request metrics are labelled by operation."""

from __future__ import annotations

import json
import logging
from pathlib import Path
from typing import Any

import pytest

from kilonova.core.errors import NotFound
from kilonova.core.metrics import Meters
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import ComputeErrorFormat
from kilonova.http.metrics import METRICS
from kilonova.http.middleware import MiddlewareSettings, build_pipeline
from kilonova.http.operation import AnyOp, AnyRequest, Op
from kilonova.http.transport import WsgiTransport
from tests.unit.core.log_capture import (
    _root_logger,  # noqa: F401
    text_of,
    written,
)
from tests.unit.core.metric_values import read_samples


def weigh(req: AnyRequest) -> dict[str, Any]:
    if req.path["id"] == "none":
        raise NotFound
    req.add_log_fields(grams=12, ripe=False)
    return {}


ROWS: tuple[AnyOp, ...] = (
    Op("GET", "/plums/{id}", weigh, auth=False, errors=(404,)),
    Op("GET", "/", lambda req: {}, auth=False),
    Op("POST", "/plums/{id}/action", lambda req: {}, auth=False, action="peel"),
)


def serving(meters: Meters | None = None) -> WsgiTransport:
    app = App(HttpService("orchard", ROWS, None, ComputeErrorFormat()))
    return WsgiTransport(
        build_pipeline(app, service="orchard", settings=MiddlewareSettings(meters=meters or Meters(on=False)))
    )


def test_fields_that_a_handler_says_end_the_line(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, logger="kilonova.access"):
        serving().send("GET", "http://h/plums/7", {}, None)
        serving().send("GET", "http://h/plums/none", {}, None)
    first, second = (record.getMessage() for record in caplog.records if record.name == "kilonova.access")
    assert first.endswith(" grams: 12 ripe: False")
    assert "grams" not in second


@pytest.mark.usefixtures("_root_logger")
def test_a_line_in_json_has_all_of_it_as_fields(tmp_path: Path) -> None:
    path = written(tmp_path, use_json=True)
    serving().send("GET", "http://h/plums/7?x=1", {}, None)
    lines = [json.loads(line) for line in text_of(path).splitlines()]
    fields = next(line["extra"] for line in lines if line["name"] == "kilonova.access")
    assert fields["time"] > 0
    fields = {name: value for name, value in fields.items() if name not in ("time", "address")}
    assert fields == {
        "method": "GET",
        "uri": "/plums/7?x=1",
        "status": "200",
        "len": "2",
        "microversion": "-",
        "grams": 12,
        "ripe": False,
    }


def test_requests_are_counted_by_operation_and_class_of_status() -> None:
    meters = Meters(METRICS)
    to = serving(meters)
    for method, path in (
        ("GET", "/plums/1"),
        ("GET", "/plums/2"),
        ("GET", "/plums/none"),
        ("GET", "/"),
        ("GET", "/pears/1"),
        ("PULL", "/plums/1"),
    ):
        to.send(method, f"http://h{path}", {}, None)
    to.send("POST", "http://h/plums/1/action", {}, b'{"peel": null}')
    counts = {
        what: n for (name, what), n in read_samples(meters).items() if name == "kilonova_http_request_seconds_count"
    }
    assert counts == {
        "GET /plums/{id} orchard 2xx": 2,
        "GET /plums/{id} orchard 4xx": 1,
        "GET / orchard 2xx": 1,
        "none orchard 4xx": 2,
        "POST /plums/{id}/action peel orchard 2xx": 1,
    }


def test_what_a_stranger_sends_takes_a_few_hundred_characters_of_the_log(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, logger="kilonova.access"):
        serving().send("P" * 65536, "http://h/plums/" + "7" * 65536, {}, None)
    (line,) = (record.getMessage() for record in caplog.records if record.name == "kilonova.access")
    assert len(line) < 1000
    assert line.count("… (655") == 2
