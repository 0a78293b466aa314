"""The requests to Keystone, Glance, Neutron, Cinder and Placement of the most common operations.

These cost most of an operation's CPU time in a real cloud. The tables of `make tables` count those of other operations.
"""

import re
from collections import Counter
from contextlib import contextmanager
from unittest import mock
from urllib.parse import urlsplit

import pytest

from kilonova.http.transport import WsgiTransport
from tests.support.cloud import start_cloud
from tests.support.resources import IMAGE, NETWORK, VOLUME, boot, create, image, network, root_volume, volume
from tests.support.waiting import wait_until

CHECKS = {f"GET {IMAGE}/images/ID": 1, f"GET {NETWORK}/networks": 1, f"GET {NETWORK}/quotas/ID/details.json": 1}


@pytest.fixture
def cloud(tmp_path):
    with start_cloud(tmp_path / "state") as started:
        boot(started.demo)  # each client logs in and reads the catalog
        yield started


@contextmanager
def recorded(cloud):
    """Count the requests of the block and of the work that it causes, except those to the Compute API."""
    sent, send = Counter(), WsgiTransport.open

    def record(transport, method, url, *arguments):
        if not (path := urlsplit(url).path).startswith("/compute"):
            sent[f"{method} {re.sub('[0-9a-f-]{32,36}', 'ID', path)}"] += 1
        return send(transport, method, url, *arguments)

    cloud.settle()
    with mock.patch.object(WsgiTransport, "open", record):
        yield sent
        cloud.settle()


@pytest.mark.parametrize("count", [1, 3])
def test_a_create_checks_image_network_and_quota_once_for_all_servers(cloud, count):
    fields = {"imageRef": image(cloud.demo), "networks": [{"uuid": network(cloud.demo)}], "min_count": count}
    with recorded(cloud) as sent:
        create(cloud.demo, **fields)
    assert sent == CHECKS | {
        "GET /placement/allocation_candidates": 1,
        "PUT /placement/allocations/ID" if count == 1 else "POST /placement/allocations": 1,
        f"POST {NETWORK}/ports": count,
    }


def test_a_create_with_a_new_root_volume(cloud):
    fields = {"block_device_mapping_v2": [root_volume(image(cloud.demo))], "networks": [{"uuid": network(cloud.demo)}]}
    with recorded(cloud) as sent:
        create(cloud.demo, **fields)
        wait_until(lambda: not cloud.demo.get("/servers?status=BUILD")["servers"])
    assert sent == CHECKS | {
        "GET /placement/allocation_candidates": 1,
        "PUT /placement/allocations/ID": 1,
        f"POST {NETWORK}/ports": 1,
        f"POST {VOLUME}/ID/volumes": 1,
        f"GET {IMAGE}/images/ID": 2,  # one is Cinder's
        f"GET {VOLUME}/volumes/ID": 1,
        f"GET {VOLUME}/attachments/detail": 1,
        f"POST {VOLUME}/attachments": 1,
        f"POST {VOLUME}/attachments/ID/action": 1,
    }


def test_attaching_a_volume(cloud):
    server, body = boot(cloud.demo)["id"], {"volumeAttachment": {"volumeId": volume(cloud.demo)}}
    with recorded(cloud) as sent:
        cloud.demo.ok("POST", f"/servers/{server}/os-volume_attachments", body)
    assert sent == {
        f"GET {VOLUME}/ID/volumes/ID": 1,
        f"POST {VOLUME}/ID/attachments": 1,
        f"PUT {VOLUME}/attachments/ID": 1,
        f"POST {VOLUME}/attachments/ID/action": 1,
    }


def test_a_delete(cloud):
    server = boot(cloud.demo)["id"]
    with recorded(cloud) as sent:
        cloud.demo.ok("DELETE", f"/servers/{server}")
    assert sent == {f"DELETE {NETWORK}/ports/ID": 1, f"GET {NETWORK}/ports": 1, "DELETE /placement/allocations/ID": 1}


@pytest.mark.parametrize("path", ["/servers/{}", "/servers/detail"])
def test_reads_show_current_security_groups_and_do_not_ask_for_the_name_of_a_default_group(cloud, path):
    demo, server = cloud.demo, boot(cloud.demo)["id"]

    def read():
        with recorded(cloud) as sent:
            body = demo.get(path.format(server))
        shown = body.get("server") or next(row for row in body["servers"] if row["id"] == server)
        return [group["name"] for group in shown["security_groups"]], sent

    ports, groups = {f"GET {NETWORK}/ports": 1}, {f"GET {NETWORK}/security-groups": 1}
    assert read() == (["default"], ports)
    group = demo.ok("POST", "/security-groups", {"security_group": {"name": "a"}}, service=NETWORK)["security_group"]
    (port,) = demo.get(f"/ports?device_id={server}", service=NETWORK)["ports"]
    demo.ok("PUT", f"/ports/{port['id']}", {"port": {"security_groups": [group["id"]]}}, service=NETWORK)
    assert read() == (["a"], ports | groups)
    demo.ok("PUT", f"/security-groups/{group['id']}", {"security_group": {"name": "b"}}, service=NETWORK)
    assert read() == (["b"], ports | groups)
