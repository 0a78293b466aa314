"""Tracing in an all-in-one cloud, and the errors at its start. `tests/deploy` follows a trace across processes."""

import subprocess
import sys

import pytest

from kilonova.conf.load import load
from kilonova.core import context, ids, tracing
from tests.support.cloud import start_cloud
from tests.support.otlp_receiver import receive_traces
from tests.support.resources import image, network, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.integration
PARENT = "1" * 16


@pytest.fixture
def enable(monkeypatch):
    """A function that enables tracing with some OTEL_* variables, and returns the receiver of the spans."""

    def enable(**variables):
        for name, value in {"OTEL_EXPORTER_OTLP_ENDPOINT": received.url, **variables}.items():
            monkeypatch.setenv(name, value)
        tracing.setup(load(overrides={"tracing.enabled": True}), "kilonova")
        return received

    with receive_traces() as received:
        yield enable
        tracing.shut_down()


def create_traced(client, header, **values):
    body = {"name": "s", "flavorRef": "42", "imageRef": image(client), "networks": [{"uuid": network(client)}]}
    return client.ok("POST", "/servers", {"server": body | values}, traceparent=header)["server"]["id"]


def test_a_request_continues_the_trace_of_its_client(enable, tmp_path):
    received = enable(OTEL_SERVICE_NAME="named")
    good, stop, failed, unsampled = (ids.new_hex() for _ in range(4))
    with start_cloud(tmp_path, config="[simulated]\nfaults = power@1\n") as cloud:
        demo, admin = cloud.demo, cloud.admin
        wait_for_status(demo, server := create_traced(demo, f"00-{good}-{PARENT}-01"), "ACTIVE")
        demo.ok("POST", f"/servers/{server}/action", {"os-stop": None}, traceparent=f"00-{stop}-{PARENT}-01")
        wait_until(lambda: demo.get(f"/servers/{server}")["server"]["OS-EXT-STS:task_state"] is None)
        wait_for_status(demo, quiet := create_traced(demo, f"00-{unsampled}-{PARENT}-00"), "ACTIVE")
        admin.ok(
            "POST", "/flavors", {"flavor": {"name": "private-text", "id": "x", "ram": 1, "disk": 10**6, "vcpus": 1}}
        )
        wait_for_status(demo, create_traced(demo, f"00-{failed}-{PARENT}-01", flavorRef="x"), "ERROR")
        demo.ok("GET", "/os-keypairs/private-text?user_id=private-text", status=404, traceparent="private-text")
    tracing.shut_down()
    (root,) = received.find(good, "POST /servers")
    assert (root.service, root.parent, root.attributes["http.route"]) == ("named", PARENT, "/servers")
    for name in ("boot: ", "scheduler/", "GET /allocation_candidates", "agent/", "command "):
        assert received.list_ancestors(received.find(good, name)[0])[-1] == root
    for name in ("scheduler/", "boot: schedule"):
        assert "no_valid_host" in {span.attributes.get("error.type") for span in received.find(failed, name)}
    errors = [span for span in received.find(stop) if "error.type" in span.attributes]
    assert [span.name.split()[0] for span in errors] == ["command", "power:"]
    assert [span.parent for span in received.spans if span.name.startswith("GET /os-keypairs/{")] == [""]
    for text in ("private-text", quiet, demo.token):
        assert not any(text.encode() in body for body in received.bodies)


def test_a_message_of_another_request_keeps_its_own_trace(enable):
    enable()
    stored = f"00-{ids.new_hex()}-{PARENT}-01"
    other = context.from_message({"traceparent": stored}, overwrite=False)
    with tracing.start_request("GET", None, {}):
        assert other.to_message()["traceparent"] == stored
    with tracing.start_span("step", stored, {}):
        assert other.to_message()["traceparent"] == tracing.get_traceparent() != stored


def test_a_process_without_tracing_passes_a_trace_on_and_adds_none():
    stored = f"00-{ids.new_hex()}-{PARENT}-01"
    assert context.from_message({"traceparent": stored}, overwrite=False).to_message()["traceparent"] == stored
    assert "traceparent" not in context.service_context(overwrite=False).to_message()


@pytest.mark.parametrize(
    ("name", "value"), [("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"), ("OTEL_TRACES_EXPORTER", "zipkin")]
)
def test_another_protocol_is_refused(enable, name, value):
    with pytest.raises(tracing.TracingUnusable, match=name):
        enable(**{name: value})


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("OTEL_TRACES_SAMPLER", "ratio"),
        ("OTEL_TRACES_SAMPLER_ARG", "1%"),
        ("OTEL_TRACES_SAMPLER_ARG", "5"),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "127.0.0.1:4318"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "missing.pem"),
    ],
)
def test_a_value_that_the_sdk_would_ignore_is_refused(enable, name, value):
    with pytest.raises(tracing.TracingUnusable, match=f"{name} "):
        enable(**{"OTEL_TRACES_SAMPLER": "traceidratio", name: value})


@pytest.mark.full
def test_enabling_tracing_without_the_extra_stops_the_start(tmp_path):
    (tmp_path / "k.conf").write_text(f"[DEFAULT]\nstate_path = {tmp_path}\n[tracing]\nenabled = true\n")
    code = "import sys; sys.modules['opentelemetry'] = None; from kilonova.cmd.main import script; script()"
    words = [sys.executable, "-c", code, "conductor", "--config-file", tmp_path / "k.conf"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    assert "install Kilonova with the extra `tracing`" in done.stderr
    assert "Traceback" not in done.stderr
