"""`kilonova doctor` beside the real services: with the cloud's configuration, and with broken copies of it."""

import os
import uuid
from contextlib import contextmanager

import pytest

from tests.openstack.access import ETC, User, account, control, wait_long
from tests.support.doctor import assert_named, doctor, faults

CONTROLLER = [ETC / "kilonova.conf"]
LOGIN = "login [keystone_authtoken]"
BROKER = "[DEFAULT]\ntransport_url = rabbit://kilonova:{}@controller:{}/{}"


@pytest.fixture(scope="module", autouse=True)
def admin():
    if not os.environ.get("KILONOVA_TEST_OPENSTACK"):
        pytest.skip("This needs the real services: make test-openstack")
    return User("admin", "admin")


def leftovers(admin):
    return [
        *admin.compute.get("/servers?all_tenants=1&name=kilonova-doctor")["servers"],
        *admin.volume.get("/volumes?all_tenants=1&name=kilonova-doctor")["volumes"],
        *admin.network.get("/ports?name=kilonova-doctor")["ports"],
        *admin.network.get("/networks?name=kilonova-doctor")["networks"],
    ]


def test_the_cloud_is_healthy_and_the_trial_server_is_removed(admin, tmp_path):
    checks = doctor(tmp_path, CONTROLLER, "", f"--placement-config-file={ETC}/placement.conf", "--boot")
    assert faults(checks) == {}, checks
    assert checks["boot: removal"]["details"] == "server, volume, port, subnet, network"
    assert leftovers(admin) == []
    assert os.environ["OS_PASSWORD"] not in str(checks)


def test_a_compute_host_is_healthy(tmp_path):
    assert faults(doctor(tmp_path, [ETC / "agent1.conf"])) == {}


def test_what_was_created_is_removed_after_a_failure(admin, tmp_path):
    assert_named(doctor(tmp_path, CONTROLLER, "", "--boot", "--flavor=none"), "boot: server", "failure", "--flavor")
    assert leftovers(admin) == []


@pytest.mark.parametrize(
    ("changes", "check", "result", "setting"),
    [
        ("[api_database]\nconnection = mysql://x:y@controller/z", "database api", "failure", "[api_database]"),
        (BROKER.format("wrong", 5672, "kilonova"), "broker", "failure", "transport_url"),
        (BROKER.format("laboratory", 5672, "none"), "broker", "failure", "transport_url"),
        (BROKER.format("laboratory", 1, "kilonova"), "broker", "failure", "transport_url"),
        ("[keystone_authtoken]\npassword = wrong", LOGIN, "failure", "password"),
        ("[keystone_authtoken]\nproject_name = demo", LOGIN, "failure", "project_name"),
        ("[keystone_authtoken]\ncafile =", LOGIN, "failure", "[keystone_authtoken] cafile"),
        ("[keystone_authtoken]\ncafile = /none", LOGIN, "failure", "cafile"),
        ("[keystone_authtoken]\ninsecure = true", LOGIN, "warning", "insecure"),
        ("[keystone_authtoken]\nauth_url = http://controller:1", LOGIN, "failure", "auth_url"),
        ("[keystone_authtoken]\nauth_url = https://controller:9292", LOGIN, "failure", "auth_url"),
        ("[keystone]\ncafile =", "endpoint keystone", "failure", "[keystone] cafile"),
        ("[glance]\ncertfile = /none", "endpoint glance", "failure", "[glance] certfile"),
        ("[glance]\nendpoint_override = http://controller:1", "endpoint glance", "failure", "endpoint_override"),
        ("[glance]\nendpoint_override = http://controller:9696", "tokens at glance", "failure", "endpoint_override"),
        ("[placement]\nendpoint_override = http://controller:9292", "endpoint placement", "failure", "[placement]"),
        ("[neutron]\nregion_name = none", "endpoint neutron", "failure", "region_name"),
        ("[neutron]\nservice_metadata_proxy = false", "agents of neutron", "warning", "service_metadata_proxy"),
        ("[cinder]\nos_region_name = none", "endpoint cinder", "warning", "os_region_name"),
        ("[DEFAULT]\nservice_down_time = 0\nreport_interval = -1", "agents of cell1", "failure", "kilonova agent"),
    ],
)  # fmt: skip
def test_a_wrong_setting_is_named(tmp_path, changes, check, result, setting):
    assert_named(doctor(tmp_path, CONTROLLER, changes), check, result, setting)


@pytest.mark.parametrize("group", ["neutron", "cinder", "placement", "glance"])
def test_a_user_without_the_roles_is_named(tmp_path, group):
    checks = doctor(tmp_path, CONTROLLER, account(group, "demo", "demo"))
    assert_named(checks, f"roles [{group}]", "failure", "openstack role add --user demo --project demo admin")


def test_a_service_token_that_is_refused_is_named(tmp_path):
    checks = doctor(tmp_path, CONTROLLER, account("service_user", "demo", "demo") + account("cinder", "nova"))
    assert_named(checks, "roles [service_user]", "failure", "--project demo service")
    assert_named(checks, "tokens at cinder", "failure", "service_token_roles in the configuration of cinder")


@contextmanager
def changed(service, file, lines, answers):
    """Restart another service with more lines in its configuration, and afterwards without."""

    def restart(text):
        (ETC / file).write_text(text)
        control("stop", service)
        control("start", service)
        wait_long(lambda: _succeeds(answers))

    before = (ETC / file).read_text()
    try:
        restart(f"{before}\n{lines}\n")
        yield
    finally:
        restart(before)


def _succeeds(request):
    try:
        return request().status_code < 500
    except Exception:
        return False


@pytest.mark.parametrize(
    ("lines", "result", "setting"),
    [
        ("[nova]\npassword = wrong", "failure", "[nova]"),
        ("[DEFAULT]\nnotify_nova_on_port_status_changes = false", "warning", "notify_nova_on_port_status_changes"),
    ],
)
def test_events_that_neutron_does_not_deliver_are_named(admin, tmp_path, lines, result, setting):
    with changed("neutron", "neutron.conf", lines, lambda: admin.network.send("GET", "/networks")):
        checks = doctor(tmp_path, CONTROLLER, "", "--boot")
    assert_named(checks, "boot: events of neutron", result, setting)
    assert leftovers(admin) == []


def test_a_cinder_that_takes_kilonova_for_a_user_is_named(admin, tmp_path):
    lines = f"[keystone_authtoken]\nservice_token_roles_required = false\nservice_token_roles = {uuid.uuid4().hex}"
    with changed("cinder", "cinder.conf", lines, lambda: admin.volume.send("GET", "/volumes")):
        checks = doctor(tmp_path, CONTROLLER, "", "--boot")
    assert_named(checks, "boot: volume", "failure", "service_token_roles")
    assert leftovers(admin) == []
