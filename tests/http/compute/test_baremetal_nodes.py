"""/os-baremetal-nodes: nodes of the bare metal service, if the cloud has one.

`Ironic` answers as Ironic 39 does to the same requests.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs

from kilonova.core import ids, json
from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.fake_port import serve_app

PATH = "/os-baremetal-nodes"


def node(**properties: Any) -> dict[str, Any]:
    return {
        "uuid": ids.new_uuid(),
        "instance_uuid": None,
        "provision_state": "available",
        "properties": properties,
    }


class Ironic:
    """A fake Ironic with two nodes, listed one per page. The second node has a port."""

    def __init__(self) -> None:
        self.nodes = [node(), node(cpus=8, memory_mb="4096", local_gb=10)]

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        assert environ["HTTP_OPENSTACK_API_VERSION"].startswith("baremetal 1.")
        _, _, _, *path = environ["PATH_INFO"].split("/")
        found = self.nodes
        marker = parse_qs(environ["QUERY_STRING"]).get("marker")
        following = f"http://ironic/v1/nodes?limit=1&marker={found[0]['uuid']}"
        body: Any = {"nodes": found[:1], "next": following} if marker is None else {"nodes": found[1:]}
        if path:
            body = next((one for one in found if one["uuid"] == path[0]), None)
        if path[1:] == ["ports"]:
            body = {"ports": [{"address": "52:54:00:aa:bb:cc"}] if body is found[1] else []}
        start_response("200 OK" if body else "404 Not Found", [("Content-Type", "application/json")])
        return [json.dumps(body or {"error_message": {"faultstring": "Node could not be found."}})]


def test_nodes_are_those_of_the_bare_metal_service(tmp_path: Path) -> None:
    ironic = Ironic()
    with serve_app(ironic) as port:
        config = f"[ironic]\nendpoint_override = http://127.0.0.1:{port}\n"
        with start_cloud(tmp_path / "state", hosts=1, config=config) as cloud:
            admin = cloud.admin.at("2.35")
            listed = admin.get(PATH)["nodes"]
            shown = [admin.get(f"{PATH}/{one['id']}")["node"] for one in listed]
            assert "could not be found" in admin.refused(404, "GET", f"{PATH}/{ids.new_uuid()}")
    empty, full = ironic.nodes
    brief = {"host": "IRONIC MANAGED", "task_state": "available", "interfaces": []}
    assert listed == [
        {"id": empty["uuid"], "cpus": "0", "memory_mb": "0", "disk_gb": "0", **brief},
        {"id": full["uuid"], "cpus": "8", "memory_mb": "4096", "disk_gb": "10", **brief},
    ]
    port_of = {"interfaces": [{"address": "52:54:00:aa:bb:cc"}]}
    assert shown == [listed[0] | {"instance_uuid": None}, listed[1] | {"instance_uuid": None} | port_of]


def test_a_cloud_without_bare_metal_says_so(admin: ComputeClient, demo: ComputeClient) -> None:
    for path in (PATH, f"{PATH}/{ids.new_uuid()}"):
        assert admin.refused(404, "GET", path) == "This cloud has no bare metal service."
        demo.refused(403, "GET", path)


def test_nodes_cannot_be_changed_through_the_compute_api(demo: ComputeClient) -> None:
    one = f"{PATH}/{ids.new_uuid()}"
    requests: list[tuple[str, str, Any]] = [("POST", PATH, {"node": {}}), ("DELETE", one, None)]
    requests += [("POST", f"{one}/action", {name: {"address": "a"}}) for name in ("add_interface", "remove_interface")]
    for method, path, body in requests:
        assert "Ironic" in demo.refused(400, method, path, body)
