"""`kilonova doctor` beside the real services: with the cloud's configuration, and with broken copies of it."""

import os
import uuid
from contextlib import contextmanager
from xml.etree import ElementTree

import pytest

from tests.openstack.access import ETC, HOSTS, User, account, control, virsh, wait_long
from tests.support.doctor import assert_named, doctor, faults, parse_report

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


def doctor_on_host(changes=""):
    """Return the checks of host1 by name, with more options in its agent's configuration."""
    (changed := ETC / "doctor.conf").write_text(changes)  # the hosts do not see the controller's temporary files
    files = (f"--config-file={file}" for file in (ETC / "agent1.conf", changed))
    printed = control("on", "host1", "sh", "-c", 'kilonova doctor --format=json "$@"; echo $?', "sh", *files)
    text, _, code = printed.rpartition("\n")
    return parse_report(text, int(code))


def test_a_compute_host_is_healthy():
    checks = doctor_on_host()
    assert faults(checks) == {}, checks
    assert {"libvirt", "kvm", "cpu models", "O_DIRECT", "access of qemu", "initiator"} <= set(checks)


@pytest.mark.parametrize(
    ("changes", "check", "setting"),
    [
        ("connection_uri = qemu+unix:///system?socket=/run/none", "libvirt", "connection_uri"),
        ("virt_type = kvm", "kvm", "virt_type"),
        ("cpu_mode = custom\ncpu_models = Future", "cpu models", "cpu_models"),
    ],
)
def test_a_wrong_setting_of_a_host_is_named(changes, check, setting):
    assert_named(doctor_on_host(f"[libvirt]\n{changes}"), check, "failure", setting)


def test_the_secret_the_user_and_the_pool_of_ceph_are_checked():
    secret = ElementTree.parse(ETC / "host1-secret.xml").findtext("uuid")
    options = f"[libvirt]\nrbd_user = cinder\nrbd_secret_uuid = {secret}\nimages_type = rbd\nimages_rbd_pool = one\n"
    checks = doctor_on_host(options)
    assert (faults(checks), "the libvirt secret" in checks["ceph cluster"]["details"]) == ({}, True), checks
    assert_named(doctor_on_host(options + "rbd_user = nobody"), "ceph cluster", "failure", "rbd_user")
    assert_named(doctor_on_host(options + "images_rbd_pool = none"), "ceph pool", "failure", "images_rbd_pool")


@pytest.mark.parametrize("private", ["yes", "no"])
def test_a_secret_of_ceph_that_is_missing_or_has_no_value_is_named(private):
    secret, file = uuid.uuid4(), ETC / "doctor-secret.xml"
    options = f"[libvirt]\nrbd_secret_uuid = {secret}"
    assert_named(doctor_on_host(options), "ceph secret", "failure", "secret-define")
    usage = "<usage type='ceph'><name>doctor</name></usage>"
    file.write_text(f"<secret private='{private}'><uuid>{secret}</uuid>{usage}</secret>")
    virsh("host1", "secret-define", file)
    try:
        assert_named(doctor_on_host(options), "ceph secret", "failure", "secret-set-value")
        virsh("host1", "secret-set-value", str(secret), "--file", file, "--plain")
        assert faults(doctor_on_host(options)) == {}
    finally:
        virsh("host1", "secret-undefine", str(secret))


def test_barbican_is_checked_if_the_catalog_has_it_or_signatures_need_it(admin):
    required = "[glance]\nverify_glance_signatures = true\n"
    if admin.identity.get("/services?type=key-manager")["services"]:
        assert doctor_on_host(required)["barbican"]["result"] == "success"
    else:
        assert "barbican" not in doctor_on_host()
    for wrong in ("barbican_region_name = none", "barbican_endpoint = http://controller:1"):
        assert_named(doctor_on_host(f"{required}[barbican]\n{wrong}"), "barbican", "failure", wrong.split()[0])


def test_a_server_migrates_with_its_volume_from_and_to_each_host(admin, tmp_path):
    before = [virsh(host, "list", "--all", "--uuid") for host in HOSTS]
    checks = doctor(tmp_path, CONTROLLER, "", "--hosts", ",".join(HOSTS))
    assert faults(checks) == {}, checks
    for host, other in (HOSTS, HOSTS[::-1]):
        assert checks[f"{host}: live migration"]["details"] == f"from {host} to {other}, with a volume"
        assert checks[f"{host}: cold migration"]["details"] == f"from {other} to {host}, with a volume"
    assert leftovers(admin) == []
    assert [virsh(host, "list", "--all", "--uuid") for host in HOSTS] == before


def test_what_was_created_is_removed_after_a_failure(admin, tmp_path):
    admin.compute.post("/flavors", {"flavor": {"id": "vast", "name": "vast", "ram": 128, "vcpus": 1, "disk": 10**6}})
    try:
        assert_named(doctor(tmp_path, CONTROLLER, "", "--boot", "--flavor=vast"), "boot: server", "failure", "--flavor")
    finally:
        admin.compute.delete("/flavors/vast")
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
