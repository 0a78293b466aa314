"""/os-baremetal-nodes shows the nodes of a real Ironic, which has fake hardware."""

import uuid
from contextlib import ExitStack

import pytest

from tests.openstack.access import control, wait_long

pytestmark = pytest.mark.ironic
PATH = "/os-baremetal-nodes"
MACS = ["52:54:00:00:00:01", "52:54:00:00:00:02"]


@pytest.fixture
def new_node(module_project):
    ironic = module_project.admin.baremetal

    def delete(node):
        ironic.put(f"/nodes/{node}/maintenance", {})  # so that Ironic deletes it in any state
        ironic.delete(f"/nodes/{node}")

    def create(**fields):
        node = ironic.post("/nodes", {"driver": "fake-hardware"} | fields)["uuid"]
        undo.callback(delete, node)
        return node

    with ExitStack() as undo:
        yield create


def test_an_administrator_sees_the_nodes_with_their_sizes_states_and_ports(module_project, new_node):
    ironic, compute, server = module_project.admin.baremetal, module_project.admin.compute_2_13, str(uuid.uuid4())
    node = new_node(name="first", properties={"cpus": 8, "memory_mb": "4096", "local_gb": 100}, instance_uuid=server)
    empty = new_node()
    for mac in MACS:
        ironic.post("/ports", {"node_uuid": node, "address": mac})
    ironic.put(f"/nodes/{node}/states/provision", {"target": "manage"})
    wait_long(lambda: ironic.get(f"/nodes/{node}")["provision_state"] == "manageable")

    listed = {"host": "IRONIC MANAGED", "interfaces": []}
    first = listed | {"id": node, "task_state": "manageable", "cpus": "8", "memory_mb": "4096", "disk_gb": "100"}
    second = listed | {"id": empty, "task_state": "enroll", "cpus": "0", "memory_mb": "0", "disk_gb": "0"}
    assert compute.get(PATH) == {"nodes": [first, second]}
    shown = first | {"instance_uuid": server, "interfaces": [{"address": mac} for mac in MACS]}
    assert compute.get(f"{PATH}/{node}") == compute.get(f"{PATH}/first") == {"node": shown}
    assert compute.get(f"{PATH}/{empty}") == {"node": second | {"instance_uuid": None}}


def test_unknown_nodes_members_and_changes_are_refused(module_project, new_node):
    compute, node = module_project.admin.compute_2_13, new_node()
    for unknown in (uuid.uuid4(), "unknown", "no%20name", "detail"):
        assert compute.lacks(f"{PATH}/{unknown}"), unknown
    for path in (PATH, f"{PATH}/{node}"):
        assert module_project.member.compute_2_13.send("GET", path).status_code == 403
    assert compute.send("DELETE", f"{PATH}/{node}").status_code == 400
    assert [row["id"] for row in compute.get(PATH)["nodes"]] == [node]


def test_the_list_is_unavailable_while_ironic_is(module_project, new_node):
    compute, node = module_project.admin.compute_2_13, new_node()
    control("stop", "ironic")
    try:
        assert compute.send("GET", PATH).status_code == 503
    finally:
        control("call", "up_ironic")
    wait_long(lambda: compute.send("GET", f"{PATH}/{node}").ok)
