"""The embedded volume service serves the availability zones of compute."""

from tests.support.cloud import start_cloud
from tests.support.resources import VOLUME, create_aggregate


def test_a_volume_and_its_copy_are_in_a_zone_of_compute(tmp_path):
    with start_cloud(tmp_path / "cloud") as cloud:

        def create(**values):
            return cloud.demo.request("POST", "/volumes", {"volume": {"size": 1} | values}, service=VOLUME)

        assert create(availability_zone="east").status == 400
        create_aggregate(cloud.admin, "a", "sim-0001", availability_zone="east")
        zones = cloud.demo.get("/os-availability-zone", service=VOLUME)["availabilityZoneInfo"]
        assert [zone["zoneName"] for zone in zones] == ["east", "nova"]
        source = create(availability_zone="east").body["volume"]["id"]
        made = [create(source_volid=source), create()]
        assert [one.body["volume"]["availability_zone"] for one in made] == ["east", "nova"]
