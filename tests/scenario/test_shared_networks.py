"""A network in a zone of compute, shared with the one project that boots a server on it."""

from __future__ import annotations

from pathlib import Path

from tests.databases import CloudDatabases
from tests.support.cloud import start_cloud
from tests.support.resources import NETWORK, boot, create_aggregate


def test_a_project_boots_on_a_network_that_is_shared_with_it(tmp_path: Path, cloud_databases: CloudDatabases) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        admin, demo = here.admin, here.demo

        def create(path: str, noun: str, **values: object) -> str:
            return admin.ok("POST", path, {noun: values}, service=NETWORK)[noun]["id"]

        create_aggregate(admin, "east", "sim-0001", availability_zone="east")
        network = create("/networks", "network", name="lent", availability_zone_hints=["east"])
        pool = create("/subnetpools", "subnetpool", name="pool", prefixes=["10.64.0.0/16"], default_prefixlen=24)
        create("/subnets", "subnet", network_id=network, subnetpool_id=pool, ip_version=4)
        policy = {"object_type": "network", "object_id": network, "action": "access_as_shared"}
        create("/rbac-policies", "rbac_policy", target_tenant=demo.project, **policy)

        assert boot(demo, networks=[{"uuid": network}])["addresses"]["lent"][0]["addr"] == "10.64.0.2"
