"""The control plane leaves alone the hosts and servers that Nova owns, also without a front."""

import pytest

from kilonova.conductor.reconciler_loop import RECONCILERS
from kilonova.core.owners import NOVA
from kilonova.sql.engine import Database
from kilonova.takeover import ownership
from tests.support.cloud import start_cloud
from tests.support.resources import PLACEMENT, boot
from tests.takeover.offline import execute

HOST = "sim-0001"

pytestmark = pytest.mark.slow


def test_nothing_schedules_to_novas_host_or_acts_on_its_servers(tmp_path):
    with start_cloud(tmp_path / "state", config="[DEFAULT]\nreclaim_instance_interval = 1\n") as cloud:
        admin = cloud.admin.at("2.74")
        idle, stuck, soft = (boot(admin, host=HOST)["id"] for _ in range(3))
        cell = Database(url := f"sqlite:///{cloud.directory}/databases/cell1.db")
        with cell.write() as connection:
            ownership.set_host(connection, HOST, NOVA)
            ownership.set_servers(connection, (idle, stuck, soft), NOVA)
        cell.dispose()
        execute(url, "UPDATE instances SET task_state = 'rebooting' WHERE uuid = :id", id=stuck)
        execute(url, "UPDATE instances SET vm_state = 'soft-delete', deleted_at = created_at WHERE uuid = :id", id=soft)
        admin.ok("DELETE", f"/allocations/{idle}", service=PLACEMENT)
        before = execute(url, "SELECT * FROM instances")

        for method, path, body in (
            ("POST", "/action", {"os-stop": None}),
            ("POST", "/action", {"lock": None}),
            ("POST", "/metadata", {"metadata": {"a": "b"}}),
            ("PUT", "/tags/new", None),
            ("PUT", "", {"server": {"name": "new"}}),
            ("DELETE", "", None),
        ):
            assert "belongs to Nova" in admin.refused(409, method, f"/servers/{idle}{path}", body)
        for seconds in (900, 120):
            cloud.advance(seconds)
            for reconciler in RECONCILERS:
                cloud.run(reconciler.name)
        assert (execute(url, "SELECT * FROM instances"), cloud.allocations(idle)) == (before, {})
        assert {boot(admin)["OS-EXT-SRV-ATTR:host"] for _ in range(4)} == {"sim-0002"}
