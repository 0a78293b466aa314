"""Heat's own tests that create servers or groups, and stacks whose guests are checked from inside."""

import json
import uuid
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.openstack.access import HOSTS, output, wait_long
from tests.openstack.debian import debian_image
from tests.openstack.project import BOOT_ID, Server

pytestmark = pytest.mark.heat
PLUGIN, IN_TREE = "heat_tempest_plugin.tests", "heat_integrationtests.functional"
SUITES = {
    f"{PLUGIN}.functional.test_encrypted_parameter": ("", 1),
    f"{PLUGIN}.functional.test_nova_server_networks": ("", 10),
    f"{PLUGIN}.functional.test_os_wait_condition": ("", 1),
    f"{PLUGIN}.functional.test_software_config": ("ParallelDeploymentsTest", 2),
    f"{PLUGIN}.scenario.test_base_resources": ("", 1),
    f"{PLUGIN}.scenario.test_server_signal": ("format_raw", 1),
    f"{IN_TREE}.test_cancel_update": ("", 1),
    f"{IN_TREE}.test_create_update": ("flavor_volume|replacing_userdata", 2),
    f"{IN_TREE}.test_replace_deprecated": ("", 1),
    f"{IN_TREE}.test_snapshot_restore": ("", 1),
    f"{IN_TREE}.test_translation": ("from_nested_stack", 1),
    f"{IN_TREE}.test_validation": ("provider_references", 1),
    f"{IN_TREE}.test_autoscaling": ("", 15),
    f"{IN_TREE}.test_heat_autoscaling": ("", 6),
    f"{IN_TREE}.test_instance_group": ("", 11),
}
"""For each module, a regular expression for the names of its tests that run, and their number."""


class Stack:
    """A member's stack of a template in templates/."""

    def __init__(self, project, template, **parameters):
        self._project, self._heat, name = project, project.member.orchestration, f"stack-{uuid.uuid4().hex[:8]}"
        text = (Path(__file__).with_name("templates") / f"{template}.yaml").read_text()
        parameters = {"image": project.tiny, "network": project.network} | parameters
        made = self._heat.post("/stacks", {"stack_name": name, "template": text, "parameters": parameters})
        self.path = f"/stacks/{name}/{made['stack']['id']}"

    def show(self):
        return self._heat.get(f"{self.path}?resolve_outputs=false")["stack"]

    def completes(self, action):
        def has_ended():
            return self.show()["stack_status"] in (f"{action}_COMPLETE", f"{action}_FAILED")

        wait_long(has_ended, seconds=900, explain=self.show)
        assert self.show()["stack_status"] == f"{action}_COMPLETE", self.show()["stack_status_reason"]

    def update(self, **parameters):
        before = self.show()["updated_time"]
        self._heat.call("PATCH", self.path, {"parameters": parameters})
        wait_long(lambda: self.show()["updated_time"] != before)
        self.completes("UPDATE")

    def act(self, action):
        self._heat.post(f"{self.path}/actions", {action: None})
        self.completes(action.upper())

    def get_output(self, name):
        return self._heat.get(f"{self.path}/outputs/{name}")["output"]["output_value"]

    def get_server(self, output_name):
        return Server(self._project, self.get_output(output_name))

    def delete(self):
        for address in self._project.member.network.get("/floatingips")["floatingips"]:
            self._project.member.network.delete(f"/floatingips/{address['id']}")
        self._heat.delete(self.path)
        self.completes("DELETE")
        compute = self._project.member.compute
        assert compute.get("/servers")["servers"] == compute.get("/os-server-groups")["server_groups"] == []


@pytest.fixture
def new_stack(project):
    def create(template, **parameters):
        stack = Stack(project, template, **parameters)
        undo.callback(stack.delete)
        stack.completes("CREATE")
        return stack

    with ExitStack() as undo:
        yield create


def test_a_stack_attaches_a_volume_and_changes_its_server_in_place(project, new_stack):
    stack = new_stack("server")
    server, volume = stack.get_server("server").booted(), stack.get_output("volume")
    data = server.fill(server.disk_of(volume))
    server.write("/kept", "kept")

    stack.update(flavor="m1.micro", label="second", second_network=project.new_isolated_network())
    shown = server.booted().show()
    assert (shown["name"], shown["tags"], shown["metadata"]) == ("second", ["second"], {"label": "second"})
    assert (shown["flavor"]["original_name"], shown["addresses"].keys()) == ("m1.micro", {"private", "isolated"})
    assert server.read("/kept") == "kept"

    boot = server.run(BOOT_ID)
    stack.act("suspend")
    suspended = server.show()["status"]
    stack.act("resume")
    assert (suspended, server.run(BOOT_ID)) == ("SUSPENDED", boot)

    stack.update(image=project.new_image())
    assert server.booted().read("/kept") == ""
    assert server.checksum(server.disk_of(volume)) == data
    stack.act("check")


def test_a_signed_url_scales_a_group_within_its_anti_affinity(project, new_stack):
    stack = new_stack("scaling")

    def scale(policy, size):
        url, heat = stack.get_output(policy), project.member.orchestration
        output("curl", "--fail", "--silent", "--request", "POST", url)
        events = f"{stack.path}/resources/{policy}/events"
        wait_long(lambda: "SIGNAL_COMPLETE" in json.dumps(heat.get(events)), explain=lambda: heat.get(events))
        servers = [Server(project, row["id"]) for row in project.member.compute.get("/servers")["servers"]]
        assert len(servers) == size
        return servers

    servers = scale("grow", 2)
    assert tuple(sorted(server.booted().host for server in servers)) == HOSTS
    (group,) = project.member.compute.get("/os-server-groups")["server_groups"]
    assert set(group["members"]) == {server.id for server in servers}
    assert [server.run("cat /scaled") for server in servers] == ["by Heat", "by Heat"]
    assert scale("shrink", 1)[0].id == servers[0].id, "the newest stays"


@pytest.fixture(scope="module")
def with_agent(module_project):
    """Debian with cloud-init and os-collect-config."""
    with debian_image(module_project.admin.image, "heat-image") as image:
        yield image


def test_a_guest_applies_software_configuration_from_its_metadata(project, with_agent, new_stack):
    stack = new_stack("software", image=with_agent, flavor=project.new_flavor(ram=512, disk=2), word="first")
    server = stack.get_server("server")
    assert stack.get_output("printed") == f"CREATE first on {server.id}\n"
    stack.update(word="second")
    assert stack.get_output("printed") == f"UPDATE second on {server.id}\n"
    assert server.run("cat /configured", "debian").split() == ["first", "second"]


@pytest.mark.parametrize("module", SUITES)
def test_heats_own_tests_pass(run_suite, module):
    run_suite(module, *SUITES[module])
