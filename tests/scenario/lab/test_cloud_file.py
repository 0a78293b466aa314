"""A cloud from a file: with `kilonova up`, in lab clouds, and from `kilonova cloud-file`."""

import json
import re
import sqlite3
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from kilonova.cmd.main import main
from kilonova.cmd.support import state_dir
from kilonova.cmd.support.client_files import to_environment
from kilonova.cmd.support.credentials import read_entry
from kilonova.conf import cloud_file
from kilonova.conf.cloud_file import CloudFileInvalid
from tests.scenario.lab_helpers import LAB, command, lab_cloud, reset, restore, save
from tests.support.cloud import cloud_fixture, start_cloud
from tests.support.cloud_process import CloudProcess, call
from tests.support.cloud_process import login as log_in
from tests.support.compute_client import login
from tests.support.resources import IDENTITY, IMAGE, NETWORK, VOLUME, wait_for_status

pytestmark = pytest.mark.slow(sample=10)
EXAMPLE = (Path(__file__).parents[3] / "examples/cloud.yaml").read_text()
UBUNTU, EXTERNAL = "5d4c1e9a-7b52-4a0e-9f3c-2a6b8d1e0f24", "0f6b2c1e-3d4a-4b5c-8d7e-9a0b1c2d3e4f"
DECLARED = re.compile(
    r'INSERT INTO "\w*(flavor|key_pair|security_group|aggregate|'
    r"image|network|subnet|router|port|project|grant|quota|type|host_mapping)"
)


@contextmanager
def started(directory, text, *, apply=True):
    """Provide the transport of a cloud that starts with this cloud file, or with none."""
    file = text and cloud_file.parse("cloud.yaml", text)
    with start_cloud(directory, cloud_file=file, apply_cloud_file=apply) as cloud:
        yield cloud.transport


def names(client):
    lists = (
        client.get("/flavors")["flavors"],
        client.get("/images", service=IMAGE)["images"],
        client.get("/networks", service=NETWORK)["networks"],
    )
    return [sorted(row["name"] for row in rows) for rows in lists]


def dump(directory):
    """The rows that a cloud file can change, with their ids and timestamps."""
    rows = []
    for path in sorted((directory / "databases").glob("*.db")):
        with closing(sqlite3.connect(path)) as database:
            rows += [line for line in database.iterdump() if DECLARED.match(line)]
    assert len({line.split('"')[1] for line in rows}) >= 15
    return rows


def boot(client, zone):
    server = {"name": "web", "flavorRef": "101", "imageRef": UBUNTU, "availability_zone": zone}
    return wait_for_status(client, client.ok("POST", "/servers", {"server": server})["server"]["id"], "ACTIVE")


def test_the_example_gives_a_member_its_names_and_a_second_application_changes_nothing(tmp_path):
    with started(tmp_path, EXAMPLE) as transport:
        demo, admin = login(transport, "demo", "shop"), login(transport, "admin", "admin")
        assert names(demo) == [["gp.large", "gp.small"], ["Ubuntu 24.04"], ["ext-net", "office"]]
        assert demo.get(f"/images/{UBUNTU}", service=IMAGE)["os_version"] == "24.04"
        assert demo.get("/limits")["limits"]["absolute"]["maxTotalCores"] == 200
        assert demo.get(f"/quotas/{demo.project}", service=NETWORK)["quota"]["floatingip"] == 20
        zones = {one["name"]: sorted(one["hosts"]) for one in admin.get("/os-aggregates")["aggregates"]}
        assert zones == {"az1": ["big", "compute-2", "compute-4"], "az2": ["compute-1", "compute-3"]}
        (big,) = admin.get("/resource_providers?name=big", service="/placement")["resource_providers"]
        assert admin.get(f"/resource_providers/{big['uuid']}/inventories/VCPU", service="/placement")["total"] == 128
        server = boot(demo, "az2")
        (port,) = demo.get(f"/ports?device_id={server['id']}", service=NETWORK)["ports"]
        address = {"floatingip": {"floating_network_id": EXTERNAL, "port_id": port["id"]}}
        assert demo.ok("POST", "/floatingips", address, service=NETWORK)["floatingip"]["router_id"]
        volume = {"volume": {"size": 1, "volume_type": "ssd", "availability_zone": "az2"}}
        assert demo.ok("POST", "/volumes", volume, service=VOLUME)["volume"]["availability_zone"] == "az2"
    with started(tmp_path, EXAMPLE, apply=False):
        pass
    before = dump(tmp_path)
    with started(tmp_path, EXAMPLE):
        pass
    assert dump(tmp_path) == before

    for old, new, said in (
        ("name: compute,", "name: other,", r"6: the host compute-\d has servers, so the file cannot remove it"),
        ("[az1, az2]", "[az1, az3]", "6: .* cannot move it from the zone az2 to az3"),
        (EXTERNAL, UBUNTU, f"27: the network exists with the id {EXTERNAL}"),
        (UBUNTU, EXTERNAL, f"20: the image exists with the id {UBUNTU}"),
        ("192.168.10.0/24", "192.168.11.0/24", "33: the subnet exists with the cidr 192.168.10.0/24"),
    ):
        with pytest.raises(CloudFileInvalid, match=said), started(tmp_path, EXAMPLE.replace(old, new)):
            pass
    assert dump(tmp_path) == before


def test_a_changed_file_updates_a_cloud_that_had_none_and_a_reset_applies_it_again(tmp_path):
    text = """
        hosts: [{name: one}]
        projects: [{name: shop}]
        flavors: [{name: m1.nano, vcpus: 3, ram: 64, disk: 1}, {name: first, id: 1, vcpus: 1, ram: 64, disk: 1}]
        images: [{name: blank-x86_64-disk, min_ram: 32}, {name: plain, disk_format: raw}]
        networks: [{name: lan, gateway: public, subnets: [{cidr: 10.7.0.0/24}]}]
    """
    with started(tmp_path, None) as transport:
        save(login(transport, "admin", "admin"), "before")
    with started(tmp_path, text) as transport:
        admin = login(transport, "admin", "admin")
        flavors, images, networks = declared = names(admin)
        assert ("first" in flavors, "m1.tiny" in flavors, admin.get("/flavors/42")["flavor"]["vcpus"]) == (
            True,
            False,
            3,
        )
        assert images == ["blank-x86_64-disk", "cirros-0.6.3-x86_64-disk", "plain"]
        assert networks == ["lan", "private", "public"]
        assert [one["host"] for one in admin.get("/os-services?binary=nova-compute")["services"]] == ["one"]
        admin.ok("DELETE", "/flavors/1")
    with started(tmp_path, text, apply=False) as transport:
        admin = login(transport, "admin", "admin")
        assert "first" not in names(admin)[0]
        restore(admin, "before")
        assert "lan" not in names(login(transport, "demo", "shop"))[2]
        reset(admin)
        admin = login(transport, "admin", "admin")
        assert names(admin) == declared
        networks = admin.get("/networks?fields=id&sort_key=name&sort_dir=asc", service=NETWORK)
        reset(admin)
        assert admin.get("/networks?fields=id&sort_key=name&sort_dir=asc", service=NETWORK) == networks


def list_regions(client):
    endpoints = client.get("/endpoints", service=IDENTITY)["endpoints"]
    return {one["region_id"] for one in endpoints} | {
        one["id"] for one in client.get("/regions", service=IDENTITY)["regions"]
    }


def test_region_key_pairs_and_security_groups_exist_after_a_start_and_a_reset_and_follow_the_file(tmp_path):
    def read(transport):
        demo = login(transport, "demo", "shop")
        (group,) = demo.get("/security-groups?name=SSH", service=NETWORK)["security_groups"]
        rules = sorted((one["direction"], one["port_range_min"]) for one in group["security_group_rules"])
        return group["id"], rules, demo.get("/os-keypairs/deploy")["keypair"]["public_key"]

    with started(tmp_path, None) as transport:
        save(login(transport, "admin", "admin"), "before")
    with started(tmp_path, EXAMPLE) as transport:
        group, rules, key = read(transport)
        assert rules == [("egress", None), ("egress", None), ("ingress", 22)]
        assert list_regions(login(transport, "admin", "admin")) == {"GRA11"}
    changed = EXAMPLE.replace("22", "2222").replace("GRA11", "BHS5")
    with started(tmp_path, changed.replace("{name: deploy}", f"{{name: deploy, public_key: {key} 2}}")) as transport:
        expected = ([("egress", None), ("egress", None), ("ingress", 2222)], f"{key} 2")
        assert read(transport) == (group, *expected)
        reset(login(transport, "admin", "admin"))
        assert read(transport)[1:] == expected
        admin = login(transport, "admin", "admin")
        assert list_regions(admin) == {"BHS5"}
        restore(admin, "before")
        assert list_regions(login(transport, "admin", "admin")) == {"BHS5"}


def test_rules_that_the_service_rewrites_are_kept_by_a_second_application(tmp_path):
    rules = "{protocol: TCP, port_range_min: 1, port_range_max: 65535}, {protocol: icmp, remote_ip_prefix: '::/0'}"
    found = []
    for _ in range(2):
        with started(tmp_path, f"security_groups: [{{name: a, rules: [{rules}]}}, {{name: default}}]") as transport:
            listed = login(transport, "demo", "demo").get("/security-group-rules", service=NETWORK)
            found.append({rule["id"] for rule in listed["security_group_rules"]})
    assert (len(found[0]), found[0]) == (8, found[1])


listening = cloud_fixture(listen=True)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (
            "flavors:\n- name: a\n  vcpus: 1\n  ram: 1\n  disk: 1\n  extra_specs:\n    hw:cpu_policy: x",
            "f:7: Validation failed",
        ),
        ("images:\n- name: a\n  properties:\n    checksum: x", "f:4: "),
        ("networks:\n- name: a\n  project: nobody", "f:3: the project nobody is not declared"),
        (
            "networks:\n- name: a\n  gateway: b\n  subnets: [cidr: 10.1.0.0/24]",
            "f:3: no external network has the name b",
        ),
        (
            "projects:\n- name: demo\n  quotas:\n    volume: {disks: 1}",
            "f:4: there is no volume quota disks; there are",
        ),
        ("keypairs:\n- name: a\n- {name: b, public_key: ssh-rsa AAAA}", "f:3: "),
        ("security_groups:\n- name: a\n  rules:\n  - protocol: tcp\n  - protocol: nosuch", "f:5: "),
        ("security_groups:\n- name: a\n  rules:\n  - remote_group: b", "f:4: no security group has the name b"),
        ("routers:\n- name: a\n  subnets: [b]", "f:3: no subnet has the name b"),
        ("networks:\n- name: a\n  subnets:\n  - {cidr: 10.1.0.0/24, ipv6_address_mode: slaac}", "f:4: "),
        ("images:\n- name: a\n  project: nobody", "f:3: the project nobody is not declared"),
    ],
    ids=["extra-spec", "property", "project", "gateway", "quota", "key", "rule", "remote", "subnet", "mode", "owner"],
)
def test_a_value_that_a_service_refuses_is_reported_with_its_line(listening, text, said):
    body = {"cloud": {"hosts": 1, "cloud_file": {"name": "f", "text": text}}}
    status, refusal = listening.admin.call("POST", "/clouds", body, service=LAB)
    assert (status, said in json.dumps(refusal)) == (400, True), refusal
    assert listening.admin.get("/clouds", service=LAB)["clouds"] == []


def test_a_member_writes_a_file_that_gives_the_same_names_and_has_no_secret(listening, tmp_path, capsys):
    (image,) = listening.admin.get("/images?name=blank-x86_64-disk", service=IMAGE)["images"]
    secret = {"name": "mine: #1", "admin_pass": "hunter2", "disk_format": "raw", "container_format": "bare"}
    made = listening.demo.ok("POST", "/images", secret, service=IMAGE)
    url, headers = f"{listening.cloud.base_url}{IMAGE}/images/{made['id']}/file", {"X-Auth-Token": listening.demo.token}
    listening.transport.send("PUT", url, headers | {"Content-Type": "application/octet-stream"}, b"data")
    after = listening.admin.get("/requests?limit=1", service="/scheduler")["requests"][0]["number"]
    path = tmp_path / "cloud.yaml"
    assert [command(listening, "cloud-file", "-o", path) for _ in range(2)] == [0, 1]
    assert "file exists" in capsys.readouterr().err
    sent = listening.admin.get(f"/requests?after={after}", service="/scheduler")["requests"]
    assert {one["path"] for one in sent if one["method"] != "GET"} == {"/identity/v3/auth/tokens"}
    assert "hunter2" not in path.read_text()
    with lab_cloud(listening, cloud_file={"name": "f", "text": path.read_text()}) as copy:
        assert names(copy.demo) == names(listening.demo)
        assert copy.demo.get(f"/images/{image['id']}", service=IMAGE)["status"] == "active"
        assert len(copy.demo.get("/routers", service=NETWORK)["routers"]) == 1


def test_the_variables_of_kilonova_env_select_the_member(listening, monkeypatch, cli):
    monkeypatch.setenv(state_dir.VARIABLE, str(listening.directory))
    for name, value in to_environment(read_entry(listening.directory, "kilonova")).items():
        monkeypatch.setenv(name, value)
    assert cloud_file.parse("f", cli(["cloud-file"]).out).project == "demo"


def test_no_file_is_written_for_credentials_without_a_project(listening, capsys):
    assert command(listening, "cloud-file", "--os-cloud", "kilonova-system-admin") == 1
    assert capsys.readouterr() == (
        "",
        "kilonova: The cloud's resources cannot be read: the credentials select no project.\n",
    )


@pytest.mark.integration
def test_up_refuses_a_mistake_before_it_erases_anything_and_remembers_a_good_file(tmp_path):
    good, bad = tmp_path / "good.yaml", tmp_path / "bad.yaml"
    good.write_text(EXAMPLE)
    bad.write_text(EXAMPLE.replace("hw:cpu_sockets: 1", "hw:cpu_sockets: many"))
    with closing(CloudProcess(tmp_path / "state")) as cloud:
        assert "with 5 simulated hypervisors" in cloud.up("--cloud-file", str(good))[0], cloud.said()
        assert cloud.stop() == 0
        before = dump(cloud.state_dir)
        assert (cloud.up("--fresh", "--cloud-file", str(bad)), cloud.ended()) == ([], 1)
        assert f"{bad}:16: " in cloud.said()
        assert dump(cloud.state_dir) == before
        good.unlink()
        assert "with 5 simulated hypervisors" in cloud.up()[0]
        assert main(["reset", "--state-dir", str(cloud.state_dir)]) == 0
        token, endpoints = log_in(cloud.cloud("kilonova"))
        assert cloud.cloud("kilonova")["auth"]["project_name"] == "shop"
        assert cloud.cloud("kilonova")["region_name"] == "GRA11"
        assert len(call(f"{endpoints['network']}/v2.0/networks", token=token)[1]["networks"]) == 2


@pytest.mark.full
@pytest.mark.parametrize(
    ("text", "config", "said"),
    [
        (
            "zones: [a]\nhosts: [name: one]",
            "[DEFAULT]\ncompute_driver = libvirt.LibvirtDriver\n[libvirt]\nconnection_uri = test:///default",
            "cloud.yaml:2: hosts cannot be declared with compute_driver = libvirt.LibvirtDriver",
        ),
        ("zones: [a]", "[simulated]\nnamed_hosts = one", "a.conf:2: [simulated] named_hosts is for an agent"),
        ("hosts: [name: a]", "[simulated]\nnamed_hosts = b", "a.conf:2: [simulated] named_hosts is for an agent"),
        (None, "[DEFAULT]\ncompute_driver = nosuch", "a.conf:2: [DEFAULT] compute_driver = nosuch is no driver"),
        (None, "[quota]\ncores = many", "a.conf:2: [quota] cores"),
        (None, "[filter_scheduler]\nenabled_filters = Nope", "a.conf:2: enabled_filters names Nope"),
    ],
    ids=["hosts and driver", "option", "hosts and option", "unknown driver", "bad value", "unknown filter"],
)
def test_up_refuses_a_configuration_before_it_erases_anything(tmp_path, text, config, said):
    (conf := tmp_path / "a.conf").write_text(config)
    assert_refused_and_kept(tmp_path, text, said, "--config-file", str(conf))


@pytest.mark.full
@pytest.mark.parametrize(
    ("text", "said"),
    [
        (None, "--private-cidr 10.0.0.0/16 and --public-cidr 10.0.0.0/24 overlap"),
        ("zones: [a]\nnetworks: [name: private]", "cloud.yaml:2: the file omits the initial networks"),
        ("zones: [a]\ndefaults: false", "cloud.yaml:2: the file omits the initial networks"),
    ],
    ids=["overlap", "own network", "no defaults"],
)
def test_up_refuses_address_ranges_before_it_erases_anything(tmp_path, text, said):
    assert_refused_and_kept(tmp_path, text, said, "--public-cidr", "192.0.2.0/24" if text else "10.0.0.0/24")


def assert_refused_and_kept(tmp_path, text, said, *options):
    if text:
        (file := tmp_path / "cloud.yaml").write_text(text)
        options += ("--cloud-file", str(file))
    with closing(CloudProcess(tmp_path / "state")) as cloud:
        assert cloud.up()
        assert cloud.stop() == 0
        secrets = (cloud.state_dir / "secrets.json").read_text()
        assert (cloud.up("--fresh", *options), cloud.ended()) == ([], 1)
        assert said in cloud.said()
        assert (cloud.state_dir / "secrets.json").read_text() == secrets
