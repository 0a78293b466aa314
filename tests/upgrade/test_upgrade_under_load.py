"""A rolling upgrade from each release with supported agents, in both orders, fails nothing and leaks nothing."""

from contextlib import ExitStack, nullcontext

import pytest
import sqlalchemy as sa

from kilonova import __version__
from kilonova.cmd.main import main
from kilonova.sql.engine import Database
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import FLAVOR, LARGER, DeploymentUsers, find_inconsistencies
from tests.support.resources import PLACEMENT, act, create
from tests.support.waiting import wait_until
from tests.upgrade.server_owners import HOST, LIVE, PATIENCE, ServerOwners, end_resize, move, remove, wait_for
from tools.released import environment_of, get_version, supported_release_names

pytestmark = pytest.mark.full
ORDERS = {
    "controllers-first": ("placement", "conductor", "scheduler", "api", "agent", "embedded"),
    "agents-first": ("placement", "agent", "scheduler", "conductor", "api", "embedded"),
}
OPERATIONS = 6  # between two restarts
DELAYS = "[simulated]\nspawn_delay = 1\npower_delay = 0.5\ndisk_delay = 0.5\nmigration_speed = 200\n"
"""So that each restart interrupts workflows."""
PAIR = ("node1-0001", "node2-0001")
"""A host of each agent, with the trait that only the flavors `pair-…` accept and that they require."""
TRAIT = "CUSTOM_PAIR"


def set_pair_aside(admin):
    placement = {"service": PLACEMENT, "OpenStack_API_Version": "placement 1.36"}
    admin.ok("PUT", f"/traits/{TRAIT}", **placement)
    for host in PAIR:
        (provider,) = admin.get(f"/resource_providers?name={host}", **placement)["resource_providers"]
        path = f"/resource_providers/{provider['uuid']}/traits"
        traits = admin.get(path, **placement)
        admin.ok("PUT", path, traits | {"traits": [*traits["traits"], TRAIT]}, **placement)
    for flavor in (FLAVOR, LARGER):
        own = f"pair-{flavor['id']}"
        admin.ok("POST", "/flavors", {"flavor": flavor | {"id": own, "name": own}})
        for id_, value in ((flavor["id"], "forbidden"), (own, "required")):
            admin.ok("POST", f"/flavors/{id_}/os-extra_specs", {"extra_specs": {f"trait:{TRAIT}": value}})


def move_both_ways(admin, server):
    """Move a server to the other host of the pair and back, in each way."""
    for _ in PAIR:
        move(admin, server, "os-migrateLive", LIVE)
    for flavor in (LARGER, FLAVOR):
        source = admin.get(f"/servers/{server}")["server"][HOST]
        move(admin, server, "migrate", status="VERIFY_RESIZE")
        assert end_resize(admin, server, "revertResize") == source
        move(admin, server, "resize", {"flavorRef": f"pair-{flavor['id']}"}, "VERIFY_RESIZE")
        end_resize(admin, server, "confirmResize")
    for _ in PAIR:
        source = admin.get(f"/servers/{server}")["server"][HOST]
        (service,) = admin.get(f"/os-services?host={source}")["services"]
        admin.ok("PUT", f"/os-services/{service['id']}", {"forced_down": True})
        move(admin, server, "evacuate", {}, "SHUTOFF")
        wait_until(lambda: not admin.get("/os-migrations?status=done")["migrations"], 2 * PATIENCE, interval=1)
        admin.ok("PUT", f"/os-services/{service['id']}", {"forced_down": False})
        act(admin, server, "os-start")
        wait_for(admin, server, "ACTIVE")


def restart(process, owners, **environment):
    process.terminate()
    assert process.ends() == 0
    process.start(**environment)
    process.says("ready: ")
    owners.wait_for_operations(OPERATIONS)


def drain_old_api(made, name):
    """Take an API out of the load balancer, as the manual says: 0.2.0 drops its newest connections when it stops."""
    port = dict(zip(("api-1", "api-2"), made.ports.apis, strict=True)).get(name)
    return made.balancers[made.ports.compute].draining(port) if port else nullcontext()


def get_agent_releases(admin):
    rows = admin.get("/status", service="/scheduler")["status"]["agents"]
    return {row["release"]: row["hosts"] for row in rows if row["state"] == "up"}


def list_workflows(made, condition):
    found = []
    for name in ("api", "cell1"):
        database = Database(made.url(name))
        with database.read() as connection:
            found += connection.execute(sa.text(f"SELECT name, subject, error FROM workflows WHERE {condition}")).all()
        database.dispose()
    return found


@pytest.mark.parametrize("release", supported_release_names())
@pytest.mark.parametrize(("order", "kind"), [("controllers-first", "postgresql"), ("agents-first", "mariadb")])
def test_no_request_fails_and_servers_move_between_the_releases(release, order, kind, code_of, tmp_path):
    old = environment_of(code_of(release))
    with ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            for name, value in old.items():
                patch.setenv(name, value)
            made = stack.enter_context(deployment(kind, tmp_path, more=DELAYS))
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS)
        set_pair_aside(users.admin)
        owners = ServerOwners(users)
        admin, server = owners.admin, create(users.demo, flavorRef=f"pair-{FLAVOR['id']}")
        wait_for(admin, server, "ACTIVE")
        assert get_agent_releases(admin) == {get_version(release): 2 * HOSTS}
        with owners.working():
            owners.wait_for_operations(OPERATIONS)
            assert main(["db", "sync", "--config-file", str(made.config)]) == 0
            for name in (name for service in ORDERS[order] for name in made.processes if name.startswith(service)):
                if name == "agent-1":  # in the weeks until their upgrade, old agents restart too
                    restart(made.processes["agent-2"], owners, **old)
                with drain_old_api(made, name):
                    restart(made.processes[name], owners)
                if name == "conductor-1":  # this time, the old conductor takes over from the new one
                    restart(made.processes[name], owners)
                if name == "agent-1":
                    assert get_agent_releases(admin) == {get_version(release): HOSTS, __version__: HOSTS}
                    move_both_ways(admin, server)
        assert get_agent_releases(admin) == {__version__: 2 * HOSTS}
        remove(admin, server)
        wait_until(lambda: not find_inconsistencies(users, owners.disks), 3 * PATIENCE, interval=1,
                   explain=lambda: str(find_inconsistencies(users, owners.disks)))  # fmt: skip
        assert (users.servers(), users.allocated(), list_workflows(made, "state != 'done'")) == ([], {}, [])
        assert list_workflows(made, "epoch > 1"), "no conductor has taken a workflow over"
