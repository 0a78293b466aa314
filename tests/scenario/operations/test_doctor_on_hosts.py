"""`kilonova doctor --hosts` on a simulated cloud with three hosts and injected faults."""

import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from kilonova.clients.rest import RemoteUnavailable, RestClient
from kilonova.cmd.main import main
from kilonova.conf import cloud_file
from kilonova.operate.doctor import all_checks, boot_test_actions, boot_test_hosts, boot_test_resources
from tests.scenario.lab_helpers import LAB, add_fault, clear_faults
from tests.scenario.move_helpers import force_down, service_of
from tests.support.cloud import NO_LEFTOVERS, SECRETS, start_cloud
from tests.support.doctor import assert_named, doctor, faults
from tests.support.resources import NETWORK, VOLUME, delete, volume, volume_gone
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=20)
STEPS = ("boot", "attach", "live migration", "cold migration", "detach", "delete")
CONFIG = """
[DEFAULT]
state_path = {state}/databases
[keystone_authtoken]
auth_type = password
auth_url = {url}/identity/v3
username = nova
password = {password}
project_name = service
user_domain_id = default
project_domain_id = default
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    file = cloud_file.parse("cloud.yaml", "hosts: [{name: a}, {name: b}, {name: c}]")
    with start_cloud(tmp_path_factory.mktemp("doctor"), listen=True, cloud_file=file, apply_cloud_file=True) as made:
        text = CONFIG.format(state=made.directory, url=made.cloud.base_url, password=SECRETS.service_password)
        (made.directory / "doctor.conf").write_text(text)
        yield made


@pytest.fixture
def cloud(running, monkeypatch):
    """The cloud, in which the test must leave nothing."""
    monkeypatch.setattr(all_checks.brokers, "check", lambda *_: None)  # it has no broker
    monkeypatch.setattr(boot_test_resources, "_POLL_SECONDS", 0.03)
    yield running
    clear_faults(running)
    assert list_named(running) == {}
    # A server that is deleted during scheduling is gone before the scheduler has released its claim.
    wait_until(lambda: running.left() == NO_LEFTOVERS, explain=running.left)


def list_named(cloud):
    found = {
        "servers": cloud.admin.get("/servers?all_tenants=1")["servers"],
        "volumes": cloud.admin.get("/volumes?all_tenants=1", service=VOLUME)["volumes"],
    }
    for kind in ("ports", "networks"):
        found[kind] = cloud.admin.get(f"/{kind}?name=kilonova-doctor", service=NETWORK)[kind]
    return {kind: [row["id"] for row in rows] for kind, rows in found.items() if rows}


@pytest.fixture
def run(cloud, tmp_path):
    """Runs the command, and returns the checks of the boot test."""

    def call(*options, changes=""):
        checks = doctor(tmp_path, [cloud.directory / "doctor.conf"], changes, *options)
        assert "boot" not in checks, str([checks[name] for name in faults(checks)])
        return {name: check for name, check in checks.items() if ": " in name or name == "doctor"}

    return call


def list_migrations(cloud):
    return sorted(cloud.admin.at("2.59").get("/os-migrations")["migrations"], key=lambda row: row["id"])


@pytest.mark.also_with_threads
def test_every_host_is_a_source_and_a_destination_of_both_kinds_of_migration(cloud, run, monkeypatch):
    moves, original = [], boot_test_actions.ServerActions.detach

    def detach(actions):
        rows = [row for row in list_migrations(cloud) if row["instance_uuid"] == actions.show()["id"]]
        moves.extend(f"{row['source_compute']}>{row['dest_compute']} {row['status']}" for row in rows)
        return original(actions)

    monkeypatch.setattr(boot_test_actions.ServerActions, "detach", detach)
    checks = run("--hosts", "a,b", "--hosts", "c")
    assert faults(checks) == {}, checks
    assert [name for name in checks if not name.startswith("boot")] == [f"{h}: {step}" for h in "abc" for step in STEPS]
    assert moves[0::2] == ["a>b completed", "b>c completed", "c>a completed"]
    assert moves[1::2] == ["b>a confirmed", "c>b confirmed", "a>c confirmed"]
    assert checks["b: live migration"]["details"] == "from b to c, with a volume"
    assert (checks["c: delete"]["details"], "boot: events of neutron" in checks) == ("server, volume, port", True)


def test_the_text_ends_with_a_table_and_one_host_has_no_migration(cloud, capsys):
    assert main(["doctor", f"--config-file={cloud.directory}/doctor.conf", "--hosts=b"]) < 2
    text = capsys.readouterr().out
    *_, head, _, row, _ = (
        [cell.strip() for cell in re.sub(r"\d+\.\d s", "N s", line).split("|")[1:-1]] for line in text.splitlines()
    )
    assert head == ["host", *STEPS]
    assert row == ["b", *["success N s"] * 2, "skipped", "skipped", *["success N s"] * 2]
    assert "b: live migration: skipped, because only one host is chosen" in text


@pytest.mark.parametrize(
    ("host", "call", "failed"),
    [
        ("b", "offer", "a: live migration"),
        ("a", "migrate", "a: live migration"),
        ("a", "unpack", "a: cold migration"),
        ("a", "disk", "a: attach"),
        ("a", "spawn", "a: boot"),
    ],
)
def test_a_failed_step_gives_the_reason_and_does_not_stop_the_others(cloud, run, host, call, failed):
    add_fault(cloud, "driver-error", host=host, call=call, times=1)
    checks = run("--hosts=a,b")
    assert faults(checks) == {failed: "failure"}, checks
    assert "injected" in checks[failed]["details"].lower(), checks[failed]
    not_tried = {"a: boot": STEPS[1:-1], "a: attach": ("detach",)}.get(failed, ())
    assert [f"{h}: {step}" for h in "ab" for step in STEPS if f"{h}: {step}" not in checks] == [
        f"a: {step}" for step in not_tried
    ]


def test_a_migration_that_takes_too_long_fails_and_its_server_is_removed(cloud, run, monkeypatch):
    original = boot_test_actions.ServerActions.migrate_cold

    def hurry(actions, destination):
        with monkeypatch.context() as patch:
            patch.setattr(actions._resources, "seconds", 0.1)
            return original(actions, destination)

    monkeypatch.setattr(boot_test_actions.ServerActions, "migrate_cold", hurry)
    add_fault(cloud, "driver-delay", call="pack", seconds=2, times=1)
    checks = run("--hosts=a,b")
    assert_named(checks, "a: cold migration", "failure", "--boot-timeout")
    assert checks["b: live migration"]["result"] == "success"


@pytest.mark.parametrize(
    ("kind", "change", "words"),
    [
        ("server", {"OS-EXT-SRV-ATTR:host": "c"}, "ACTIVE on c, not ACTIVE on a"),
        ("server", {"OS-EXT-STS:power_state": 4}, "does not run"),
        ("port", {"binding:host_id": "c"}, "bound to c"),
        ("volume", {"attachments": [{"host_name": "a"}, {"host_name": "c"}]}, "in-use on a, c"),
    ],
)
def test_a_step_without_its_effect_fails(run, monkeypatch, kind, change, words):
    original = boot_test_resources.BootTestResources.show
    monkeypatch.setattr(boot_test_actions, "_SETTLE_SECONDS", 0.1)
    monkeypatch.setattr(
        boot_test_resources.BootTestResources,
        "show",
        lambda self, asked, key: original(self, asked, key) | (change if asked == kind else {}),
    )
    check = run("--hosts=a")["a: attach" if kind == "volume" else "a: boot"]
    assert (check["result"], words in check["details"]) == ("failure", True), check


def test_unusable_hosts_are_refused_before_anything_is_created(cloud, run, monkeypatch):
    def refuse(hosts):
        checks = run("--hosts", hosts)
        assert (list(checks), faults(checks)) == (["boot: hosts"], {"boot: hosts": "failure"})
        return checks["boot: hosts"]["details"]

    assert refuse("a,x,y") == "These hosts are unknown: x, y."
    assert refuse("a,b,a") == "These hosts are named more than once: a."
    cloud.admin.at("2.53").ok("PUT", service_of(cloud, "b"), {"status": "disabled"})
    force_down(cloud, "c")
    try:
        assert (refuse("a,b"), refuse("a,c")) == ("These hosts are disabled: b.", "These hosts are down: c.")
    finally:
        cloud.admin.at("2.53").ok("PUT", service_of(cloud, "b"), {"status": "enabled"})
        force_down(cloud, "c", False)
    monkeypatch.setattr(boot_test_hosts.registry, "list_hosts", lambda _: [("one", "1", "a"), ("two", "2", "b")])
    assert refuse("a,b") == "The hosts are in different cells: a in one, b in two."
    assert refuse("a,c") == "These hosts are in no cell yet: c."


def test_the_volume_has_the_chosen_type(cloud, run):
    cloud.admin.ok("POST", "/types", {"volume_type": {"name": "fast"}}, service=VOLUME)
    assert "of type fast is in use on a" in run("--hosts=a", "--volume-type=fast")["a: attach"]["details"]


@pytest.mark.parametrize("test", ["--boot", "--hosts=a"])
@pytest.mark.parametrize("option", ["--image", "--flavor", "--volume-type", "--network"])
def test_a_wrong_name_is_refused_before_anything_is_created(run, test, option):
    assert_named(checks := run(test, option, "none"), "boot: preparation", "failure", option)
    assert checks["boot: removal"]["details"] == "nothing is left"


def test_a_named_network_needs_a_subnet(cloud, run):
    body = {"network": {"name": "bare", "shared": True}}
    network = cloud.admin.ok("POST", "/networks", body, service=NETWORK)["network"]["id"]
    assert run("--boot", "--network=bare")["boot: preparation"]["details"] == "The network bare has no subnet."
    subnet = {"network_id": network, "cidr": "192.0.2.0/24", "ip_version": 4}
    cloud.admin.ok("POST", "/subnets", {"subnet": subnet}, service=NETWORK)
    assert faults(run("--boot", "--network=bare")) == {}
    cloud.admin.ok("DELETE", f"/networks/{network}", service=NETWORK)


@pytest.mark.parametrize("slow", ["server", "volume"])
def test_a_resource_that_takes_too_long_names_the_timeout(run, monkeypatch, slow):
    original = boot_test_resources.BootTestResources.wait_for_status_change

    def time_out(resources, kind, key, *pending):
        return original(resources, kind, key, *pending) | ({"status": pending[0]} if kind == slow else {})

    monkeypatch.setattr(boot_test_resources.BootTestResources, "wait_for_status_change", time_out)
    assert_named(checks := run("--boot", "--boot-timeout=77"), f"boot: {slow}", "failure", "--boot-timeout")
    assert checks[f"boot: {slow}"]["details"].endswith("after 77 seconds.")


def test_without_cinder_no_volume_is_attached_and_no_type_is_accepted(run):
    changes = "[cinder]\nos_region_name = none"
    assert run("--hosts=a", changes=changes)["a: attach"]["details"] == "skipped, because there is no Cinder"
    assert_named(run("--boot", "--volume-type=fast", changes=changes), "boot: preparation", "failure", "--volume-type")


def test_boot_alone_tests_one_server(run):
    checks = run("--boot")
    steps = ("preparation", "port", "volume", "server", "events of neutron", "removal")
    assert list(checks) == [f"boot: {step}" for step in steps]
    assert (faults(checks), checks["boot: removal"]["details"]) == ({}, "server, volume, port, subnet, network")


@contextmanager
def signal_at_fault(cloud, number):
    """Send a signal to this process as soon as the injected fault is used up."""

    def send():
        wait_until(lambda: not cloud.admin.get("/faults", service=LAB)["faults"])
        os.kill(os.getpid(), number)

    previous = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job would ignore it
    hangup = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # and nohup this one
    try:
        with ThreadPoolExecutor(1) as pool:
            sent = pool.submit(send)
            yield
            sent.result()
    finally:
        signal.signal(signal.SIGINT, previous)
        signal.signal(signal.SIGHUP, hangup)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("number", "kind", "where"),
    [
        (signal.SIGINT, "driver-delay", {"call": "migrate"}),
        (signal.SIGTERM, "driver-delay", {"call": "unpack"}),
        (signal.SIGTERM, "driver-delay", {"call": "discard"}),
        (signal.SIGINT, "driver-delay", {"call": "disk"}),
        (signal.SIGHUP, "api-delay", {"operation": "POST /servers"}),
        (signal.SIGTERM, "api-delay", {"operation": "POST /servers"}),
        (signal.SIGINT, "api-delay", {"operation": "DELETE /v2.0/subnets/{id}"}),
    ],
)
def test_nothing_is_left_after_a_signal(cloud, run, number, kind, where):
    add_fault(cloud, kind, seconds=1.5, times=1, **where)
    with signal_at_fault(cloud, number):
        checks = run("--hosts=a,b")
    assert faults(checks) == {"doctor": "failure"}, checks
    assert checks["boot: removal"]["details"].endswith("subnet, network")


def test_two_more_signals_end_the_removal_and_list_what_is_left(run, monkeypatch):
    original, pending = boot_test_resources.BootTestResources._remove, []

    def interrupt(resources, kind, key):
        if kind == "network":
            pending.append((resources, kind, key))
            signal.raise_signal(signal.SIGTERM)
            signal.raise_signal(signal.SIGTERM)
        original(resources, kind, key)

    monkeypatch.setattr(boot_test_resources.BootTestResources, "_remove", interrupt)
    details = run("--hosts=a")["boot: removal"]["details"]
    original(*pending[0])
    assert details == f"It was interrupted. The network {pending[0][2]} may be left."


@pytest.mark.parametrize("path", ["/servers", "/volumes", "/v2.0/ports"])
def test_a_resource_whose_creation_got_no_response_is_removed_but_not_that_of_another_run(
    cloud, run, monkeypatch, path
):
    original = RestClient.call

    def lose_response(rest, method, asked, **options):
        body = original(rest, method, asked, **options)
        if (method, asked, options.get("json", {}) and "kilonova-doctor" in str(options["json"])) == (
            "POST",
            path,
            True,
        ):
            raise RemoteUnavailable(service=rest.service, reason="timeout")
        return body

    monkeypatch.setattr(RestClient, "call", lose_response)
    other = volume(cloud.admin, name="kilonova-doctor")
    assert list(faults(run("--hosts=a"))) == ["a: attach" if path == "/volumes" else "a: boot"]
    cloud.admin.ok("DELETE", f"/volumes/{other}", service=VOLUME)
    volume_gone(cloud.admin, other)


def test_a_deletion_is_tried_again_and_what_remains_is_listed(cloud, run):
    add_fault(cloud, "api-error", operation="DELETE /volumes/{id}", service="volume", times=1)
    assert faults(run("--hosts=a")) == {"a: delete": "failure"}
    add_fault(cloud, "api-error", operation="DELETE /servers/{id}")
    checks = run("--hosts=a")
    clear_faults(cloud)
    (server,) = list_named(cloud)["servers"]
    delete(cloud.admin, server)
    assert_named(checks, "boot: removal", "failure", "by hand")
    assert checks["boot: removal"]["details"].startswith(f"The server {server} is left: ")
