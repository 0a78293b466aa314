"""Ceilometer measures Kilonova's guests, and makes events of its notifications. It publishes both to files."""

import json

import pytest

from tests.openstack.access import ETC, HOSTS, control, other_host, wait_long
from tests.openstack.project import MICRO, MIGRATE, NANO

pytestmark = pytest.mark.ceilometer
PUBLISHED = ETC.parent / "state/ceilometer"
MIB = 2**20


def read(name):
    """The samples or events. The last line may be incomplete."""
    return [json.loads(line) for line in (PUBLISHED / name).read_text().split("\n")[:-1]]


def await_sample(server, meter, accept=lambda sample: True, device=""):
    """Return the newest sample of a server or one of its devices, as soon as it is accepted."""

    def find():
        found = [row for row in read("samples") if row["name"] == meter and server.id + device in row["resource_id"]]
        return found[-1:]

    return wait_long(lambda: [sample for sample in find() if accept(sample)], explain=find)[0]


@pytest.fixture(params=["libvirt_metadata", "naive"])
def polling(request):
    """The compute agents find guests in libvirt, or through the Compute API."""
    control("call", "start_polling", request.param)
    yield request.param
    control("stop", *(f"{host}-ceilometer" for host in HOSTS))


def test_the_compute_agent_reports_cpu_disk_and_network_of_a_guest(project, polling):
    server = project.boot(name="measured")
    cpu = await_sample(server, "cpu")
    about = cpu["resource_metadata"]
    assert (cpu["project_id"], cpu["user_id"]) == (project.id, project.user_id)
    assert (about["display_name"], about["name"], about["instance_host"]) == ("measured", server.domain, server.host)
    assert (about["image_ref"], about["host"], about["status"]) == (project.tiny, server.show()["hostId"], "active")
    assert {"id": NANO, "name": "m1.nano", "ram": 128, "vcpus": 1, "disk": 1}.items() <= about["flavor"].items()
    assert ("OS-EXT-AZ:availability_zone" in about) == (polling == "naive"), "only the API knows the zone"

    volume = server.attach(project.new_volume())
    server.fill(volume)
    server.run("dd if=/dev/urandom of=/random bs=1M count=8 conv=fsync")
    server.run("wget -q -O- http://169.254.169.254/openstack/latest/meta_data.json")
    received = int(server.run("cat /sys/class/net/eth0/statistics/rx_bytes"))
    await_sample(server, "cpu", lambda sample: sample["volume"] > cpu["volume"])
    await_sample(server, "disk.device.write.bytes", lambda sample: sample["volume"] >= 8 * MIB, "-vda")
    await_sample(server, "disk.device.write.bytes", lambda sample: MIB <= sample["volume"] < 2 * MIB, "-vdb")
    await_sample(server, "memory.usage", lambda sample: 0 < sample["volume"] < 128)
    assert await_sample(server, "disk.device.capacity", device="-vda")["volume"] == 1024 * MIB
    network = await_sample(server, "network.incoming.bytes", lambda sample: sample["volume"] >= received > 0)
    (port,) = project.member.network.get(f"/ports?device_id={server.id}")["ports"]
    assert network["resource_metadata"]["mac"] == port["mac_address"]


def test_samples_follow_a_guest_that_moves_and_is_resized(project, polling):
    server = project.boot(**project.root_volume())
    source = server.host
    assert await_sample(server, "cpu")["resource_metadata"]["image_ref"] is None
    server.act("os-migrateLive", MIGRATE, user=project.admin)
    await_sample(server, "cpu", lambda sample: sample["resource_metadata"]["instance_host"] == other_host(source))
    server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
    server.act("confirmResize")
    await_sample(server, "cpu", lambda sample: sample["resource_metadata"]["flavor"]["name"] == "m1.micro")


def test_notifications_become_events_and_samples(project):
    server = project.boot(name="noticed", metadata={"metering.server_group": "web"})
    host = server.host
    server.act("os-stop", then="SHUTOFF")
    server.delete()

    def list_events():
        events = [(row["event_type"], {t["name"]: t["value"] for t in row["traits"]}) for row in read("events")]
        return {kind: traits for kind, traits in events if traits.get("instance_id") == server.id}

    wait_long(lambda: "compute.instance.delete.end" in list_events(), explain=list_events)
    events = {kind.removeprefix("compute.instance."): traits for kind, traits in list_events().items()}
    actions = ("create", "power_off", "shutdown", "delete")
    assert events.keys() >= {f"{action}.{phase}" for action in actions for phase in ("start", "end")}
    owner = {"tenant_id": project.id, "project_id": project.id, "user_id": project.user_id}
    flavor = {"instance_type": "m1.nano", "instance_flavor_id": NANO, "memory_mb": 128, "vcpus": 1, "root_gb": 1}
    place = {"service": "compute", "host": host, "availability_zone": "nova"}
    assert events["create.end"].items() >= (owner | flavor | place | {"display_name": "noticed"}).items()
    assert [events[f"{name}.end"]["state"] for name in ("create", "power_off", "delete")] == [
        "active", "stopped", "deleted"
    ]  # fmt: skip
    assert events["create.end"]["launched_at"] < events["delete.end"]["deleted_at"]

    memory = await_sample(server, "memory", lambda sample: sample["resource_metadata"]["deleted_at"])
    assert (memory["volume"], memory["resource_metadata"]["image_ref"]) == (128, project.tiny)
    assert memory["resource_metadata"]["user_metadata"] == {"server_group": "web"}
    assert await_sample(server, "compute.instance.booting.time")["volume"] > 0
