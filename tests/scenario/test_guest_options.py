"""The options of a compute host for its guests, and its check of trusted image certificates."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from kilonova.agent import guest_checks
from kilonova.agent.settings import AgentSettings
from kilonova.conf.load import ConfigError, load
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.cloud import RunningCloud, cloud_fixture, start_cloud
from tests.support.resources import (
    IMAGE,
    act,
    boot,
    create,
    delete,
    image,
    root_disk,
    volume,
    wait_for_status,
    wait_for_volume_status,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=7)
CONFIG = "[DEFAULT]\nforce_config_drive = true\nshutdown_timeout = 7\n[compute]\nmax_disk_devices_to_attach = 2\n"
PATCH = {"service": IMAGE, "Content_Type": "application/openstack-images-v2.1-json-patch"}


here = cloud_fixture(config=CONFIG)


def has_config_drive(cloud: RunningCloud, server: str) -> tuple[bool, bool]:
    """Whether the API shows a config drive, and whether the guest has one."""
    shown = cloud.demo.get(f"/servers/{server}")["server"]["config_drive"]
    return shown == "True", cloud.admin.at("2.48").get(f"/servers/{server}/diagnostics")["config_drive"]


def test_force_config_drive_applies_to_new_servers_for_good(
    here: RunningCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(guest_checks, "prepare_new", lambda _driver, _settings, guest: guest)  # as without the option
        old = boot(here.demo)["id"]
    new = boot(here.demo)["id"]
    assert has_config_drive(here, new) == (True, True)
    for action, status in (("shelve", "SHELVED_OFFLOADED"), ("unshelve", "ACTIVE")):
        for server in (old, new):
            act(here.demo, server, action, until=status)
    assert [has_config_drive(here, server) for server in (old, new)] == [(False, False), (True, True)]
    delete(here.demo, old, new)


@pytest.mark.parametrize(("by_image", "seconds"), [("soon", 7), ("0", 0), ("90", 90), ("9999", 500)])
def test_a_guest_has_the_shutdown_timeout_of_its_image_or_else_of_its_host(
    here: RunningCloud, monkeypatch: pytest.MonkeyPatch, by_image: str, seconds: int
) -> None:
    timeouts, power = [], SimulatedDriver.power

    def record(driver: SimulatedDriver, host: str, server: str, state: Any, timeout: int) -> Any:
        timeouts.extend([timeout] if state == "shutdown" else [])
        return power(driver, host, server, state, timeout)

    monkeypatch.setattr(SimulatedDriver, "power", record)
    change = [{"op": "add", "path": "/os_shutdown_timeout", "value": by_image}]
    here.admin.ok("PATCH", f"/images/{image(here.demo)}", change, **PATCH)
    server = boot(here.demo, networks=[])["id"]
    for action, body, status in (("rebuild", {"imageRef": image(here.demo)}, "ACTIVE"), ("os-stop", None, "SHUTOFF")):
        act(here.demo, server, action, body)
        wait_for_status(here.demo, server, status)
    assert timeouts == [seconds, seconds]
    delete(here.demo, server)


def test_a_host_builds_no_server_with_too_many_disks(here: RunningCloud) -> None:
    blank = {"source_type": "blank", "destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
    root = root_disk(image(here.demo))
    fits, too_many = (
        create(here.demo, imageRef=root["uuid"], block_device_mapping_v2=[root] + [blank] * n) for n in (1, 2)
    )
    wait_for_status(here.demo, fits, "ACTIVE")
    assert "number of disk devices (2)" in wait_for_status(here.demo, too_many, "ERROR")["fault"]["message"]
    delete(here.demo, fits, too_many)


def test_the_api_attaches_no_volume_beyond_the_limit(here: RunningCloud) -> None:
    server, first, second = boot(here.demo)["id"], volume(here.demo), volume(here.demo)
    path = f"/servers/{server}/os-volume_attachments"
    here.demo.ok("POST", path, {"volumeAttachment": {"volumeId": first}})
    wait_for_volume_status(here.demo, first, "in-use")
    assert "disk devices (2)" in here.demo.refused(403, "POST", path, {"volumeAttachment": {"volumeId": second}})
    wait_for_volume_status(here.demo, second, "available")
    delete(here.demo, server)


def test_a_limit_of_no_disks_stops_the_agent(tmp_path: Path) -> None:
    (file := tmp_path / "agent.conf").write_text("[compute]\nmax_disk_devices_to_attach = 0\n")
    with pytest.raises(ConfigError, match="must not be 0"):
        AgentSettings.from_conf(load([file]))


def test_only_a_host_that_verifies_signatures_takes_trusted_certificates(
    here: RunningCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    demo, trusted = here.demo.at("2.63"), {"trusted_image_certificates": ["certificate"]}
    server = boot(demo, **trusted)["id"]
    capabilities = SimulatedDriver.capabilities
    monkeypatch.setattr(SimulatedDriver, "capabilities", lambda own: capabilities(own) - {"COMPUTE_TRUSTED_CERTS"})
    refused = wait_for_status(demo, create(demo, **trusted), "ERROR")
    assert "does not verify image signatures" in refused["fault"]["message"]
    act(demo, server, "rebuild", {"imageRef": image(demo)})
    assert "still has its old disk" in wait_for_status(demo, server, "ERROR")["fault"]["message"]
    for action, body in (("reboot", {"type": "HARD"}), ("rebuild", {"imageRef": image(demo)} | dict.fromkeys(trusted))):
        act(demo, server, action, body)
        wait_until(lambda: demo.get(f"/servers/{server}")["server"]["status"] == "ACTIVE")
        wait_for_status(demo, server, "ACTIVE")
    delete(demo, server, refused["id"])


def test_the_instance_name_template_may_name_fields(tmp_path: Path) -> None:
    with start_cloud(
        tmp_path / "state", hosts=1, config="[DEFAULT]\ninstance_name_template = %(hostname)s-%(uuid)s"
    ) as at:
        server = boot(at.admin, name="Web 1")
        name = f"web-1-{server['id']}"
        assert server["OS-EXT-SRV-ATTR:instance_name"] == name
        (hypervisor,) = at.admin.at("2.53").get("/os-hypervisors?with_servers=true")["hypervisors"]
        assert hypervisor["servers"] == [{"uuid": server["id"], "name": name}]
