"""One process serves many clouds, and a seed makes each of them repeatable."""

from __future__ import annotations

import gc
import logging
import os
import threading
import weakref
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from kilonova.all_in_one import lab_clouds
from kilonova.all_in_one.up_process import CloudRouter
from tests.scenario.lab_helpers import (
    LAB,
    LabCloudClients,
    lab_cloud,
    request_server,
    reset,
    restore,
    save,
    wait_for_builds,
)
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import login
from tests.support.resources import NETWORK, VOLUME, image, root_disk
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=5)


@pytest.fixture(scope="module")
def main(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    config = "[filter_scheduler]\nhost_subset_size = 3\n"  # so that chance chooses the hosts
    with start_cloud(tmp_path_factory.mktemp("clouds") / "state", config=config) as made:
        yield made


def test_lab_clouds_share_no_servers_tokens_passwords_or_faults(main: RunningCloud) -> None:
    with lab_cloud(main, hosts=1, seed=1) as one, lab_cloud(main, hosts=3, seed=1) as other:
        one.admin.ok("POST", "/faults", {"fault": {"kind": "driver-error"}}, service=LAB)
        request_server(one.demo, "a")
        request_server(other.demo, "b")
        reset(main.admin)
        assert [wait_for_builds(each.demo) for each in (one, other, main)] == [{"a": "ERROR"}, {"b": "ACTIVE"}, {}]
        assert len(other.admin.get("/os-hypervisors")["hypervisors"]) == 3
        for stranger in (other.admin, main.admin):
            assert replace(stranger, token=one.admin.token).status("GET", "/servers") == 401
            with pytest.raises(AssertionError, match="401"):
                login(stranger.transport, "admin", "admin", one.shown["credentials"]["admin"]["auth"]["password"])
        one.admin.refused(409, "GET", "/clouds", service=LAB)
        assert main.admin.get("/clouds", service=LAB) == {"clouds": [one.shown, other.shown]}


def test_a_lab_cloud_names_its_own_address_and_has_no_quotas(main: RunningCloud) -> None:
    with lab_cloud(main, hosts=2) as extra:
        demo, server = extra.demo, request_server(extra.demo, "s", min_count=11)
        assert set(wait_for_builds(demo).values()) == {"ACTIVE"}
        console = demo.ok("POST", f"/servers/{server['id']}/action", {"os-getVNCConsole": {"type": "novnc"}})
        catalogue = demo.get("/v3/auth/catalog", service="/identity")["catalog"]
        urls = [endpoint["url"] for service in catalogue for endpoint in service["endpoints"]]
        urls += [console["console"]["url"], *(link["href"] for link in server["links"])]
        assert [url for url in urls if not url.startswith(extra.shown["url"])] == []
        assert demo.get(f"/quotas/{demo.project}", service=NETWORK)["quota"]["security_group"] == -1
        demo.ok("POST", "/volumes", {"volume": {"size": 2000}}, service=VOLUME)


@pytest.mark.integration
def test_a_deleted_cloud_leaves_no_thread_file_or_object(main: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    # pytest's handlers keep log records, and through a logged exception's frames the objects of the cloud.
    monkeypatch.setattr(logging.getLogger(), "handlers", [logging.NullHandler()])
    assert isinstance(main.cloud.app, CloudRouter)
    with main.cloud.app.lab_clouds._spare_lock:
        threads = set(threading.enumerate())
    with lab_cloud(main, hosts=2) as extra:
        server, cloud_id = request_server(extra.demo, "s"), extra.shown["id"]
        wait_for_builds(extra.demo)
        extra.demo.ok("POST", f"/servers/{server['id']}/action", {"os-getVNCConsole": {"type": "novnc"}})
        request_server(extra.demo, "building")
        databases = [weakref.ref(one) for one in main.cloud.app.lab_clouds.get_app(cloud_id).current.databases.opened]
    wait_until(lambda: set(threading.enumerate()) <= threads)
    assert [one.path for one in os.scandir("/dev/fd") if cloud_id in os.path.realpath(one)] == []
    assert not (main.directory / "clouds" / cloud_id).exists()
    gc.collect()
    assert [one() for one in databases if one()] == []
    assert "no lab cloud" in extra.demo.refused(404, "GET", "/servers")
    main.admin.refused(404, "GET", f"/clouds/{cloud_id}", service=LAB)


def test_the_number_of_lab_clouds_and_of_their_hosts_is_limited(
    main: RunningCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lab_clouds, "MAX_CLOUDS", 1)
    assert "hosts" in main.admin.refused(400, "POST", "/clouds", {"cloud": {"hosts": 1001}}, service=LAB)
    for _ in range(2):
        with lab_cloud(main):
            assert "delete one" in main.admin.refused(409, "POST", "/clouds", service=LAB)


def _work(cloud: LabCloudClients, polls: int) -> list[Any]:
    """Create servers without waiting for them. Returns everything about them that chance could change."""
    demo, seen = cloud.demo, []
    volume = [
        root_disk(image(demo, "blank-x86_64-disk")),
        {"source_type": "blank", "destination_type": "volume", "volume_size": 1},
    ]
    for count in (1, 3, 1):
        server = request_server(demo, "s", min_count=count, block_device_mapping_v2=volume)
        seen.append((server["id"], server["adminPass"]))
        for _ in range(polls):
            demo.get(f"/servers/{server['id']}")
            login(demo.transport, "demo", "demo", cloud.shown["credentials"]["demo"]["auth"]["password"])
    wait_until(lambda: not demo.get("/servers?status=BUILD")["servers"])
    fields = ("id", "status", "OS-EXT-SRV-ATTR:host", "addresses", "os-extended-volumes:volumes_attached")
    servers = cloud.admin.get("/servers/detail?all_tenants=1&sort_key=uuid")["servers"]
    ports = sorted(one["id"] for one in demo.get("/ports", service=NETWORK)["ports"])
    services = sorted(one["id"] for one in cloud.admin.at("2.53").get("/os-services")["services"])
    return [seen, [[one[name] for name in fields] for one in servers], ports, services, demo.project]


@pytest.mark.integration
def test_a_seed_repeats_ids_passwords_hosts_and_addresses_however_often_clients_poll(main: RunningCloud) -> None:
    with lab_cloud(main, seed=7) as one, lab_cloud(main, seed=7) as same, lab_cloud(main, seed=8) as other:
        first = _work(one, polls=0)
        assert _work(same, polls=3) == first
        assert all(left != right for left, right in zip(_work(other, polls=0), first, strict=True))
        reset(one.admin)
        assert _work(one, polls=1) == first


def test_after_a_restore_a_seed_repeats_itself_but_makes_no_id_twice(main: RunningCloud) -> None:
    with lab_cloud(main, seed=7) as cloud:
        made = [request_server(cloud.demo, "before")["id"]]
        save(cloud.admin, "one")
        for _ in range(2):
            restore(cloud.admin, "one")
            made.append(request_server(cloud.demo, "after")["id"])
            assert wait_for_builds(cloud.demo) == {"before": "ACTIVE", "after": "ACTIVE"}
        assert made[0] != made[1] == made[2]
