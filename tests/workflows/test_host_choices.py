"""A server keeps the hardware and the storage pool that a host has chosen for its guest."""

import pytest

from tests.workflows import move_requests
from tests.workflows.invariants import assert_stable
from tests.workflows.move_requests import after
from tests.workflows.scenario_runner import _reconcile
from tests.workflows.scenarios import booted


@pytest.fixture
def chosen(cloud, monkeypatch):
    """What the hosts choose if a guest's spec does not say."""
    values = {"image_hw_machine_type": "q35", "disk_pool": "rbd://cluster/vms"}

    def choices(driver, host, server):
        spec = driver.spec(host, server)
        stated = {"image_hw_machine_type": spec.image.properties.get("hw_machine_type"), "disk_pool": spec.kept_pool}
        return {key: value for key, value in values.items() if not stated[key]}

    driver = type("Choosing", (type(cloud.driver),), {"choices": choices})
    monkeypatch.setattr(cloud.driver, "__class__", driver)
    return values


def get_guest(cloud, server):
    spec = cloud.driver.spec(server.host, server.uuid)
    return spec.image.properties.get("hw_machine_type"), spec.disk_pool


def test_later_hosts_get_the_choices_of_the_first(cloud, chosen):
    (server,) = booted(cloud)
    chosen.update(image_hw_machine_type="pc", disk_pool="rbd://cluster/other")
    assert get_guest(cloud, after(cloud, server, move_requests.resize)) == ("q35", "rbd://cluster/vms")


def test_an_unshelved_server_keeps_its_hardware_and_gets_the_pool_of_its_new_host(cloud, chosen):
    (server,) = booted(cloud)
    chosen.update(image_hw_machine_type="pc", disk_pool="rbd://cluster/other")
    stored = after(cloud, server, move_requests.shelve, move_requests.offload, move_requests.unshelve).system_metadata
    assert (stored["image_hw_machine_type"], stored["disk_pool"]) == ("q35", "rbd://cluster/other")


def test_the_choices_for_older_servers_are_stored_by_the_reconciler(cloud, chosen):
    later = dict(chosen)
    chosen.clear()
    (server,) = booted(cloud)
    chosen.update(later)
    _reconcile(cloud)
    assert later.items() <= assert_stable(cloud)[server].system_metadata.items()
