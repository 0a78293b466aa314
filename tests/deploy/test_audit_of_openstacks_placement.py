"""`kilonova placement audit` and `heal`, and `nova-manage placement`, in a deployment with OpenStack's Placement."""

import json
import os

import pytest

from kilonova.cmd import nova_manage
from kilonova.cmd.main import main
from kilonova.core import ids
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.support.resources import PLACEMENT, create, delete, wait_for_status

pytestmark = pytest.mark.full
QUICK = ("--age", "0", "--pause", "0.1")
VERSION = {"service": PLACEMENT, "OpenStack_API_Version": "placement 1.38"}


def add_processes(made):
    made.add("embedded", "embedded")
    made.add("api", "api", "--port", str(made.ports.apis[0]))
    made.add("conductor", "conductor")
    made.add("scheduler", "scheduler")
    made.agent(1)


@pytest.fixture(scope="module")
def users(tmp_path_factory):
    """The deployment's reconcilers only report, so that the commands find the damage."""
    folder, more = tmp_path_factory.mktemp("audit"), "[reconcilers]\nreport_only = true\n"
    with deployment("mariadb", folder, peers=frozenset({"placement"}), more=more, services=add_processes) as made:
        found = DeploymentUsers(made)
        found.settle_in(HOSTS)
        yield found


@pytest.fixture
def damage(users, monkeypatch):
    """A server whose allocations were deleted, these allocations, and an orphan. Another server is intact."""
    for name in [name for name in os.environ if name.startswith("OS_")]:
        monkeypatch.delenv(name)
    server, intact = (wait_for_status(users.demo, create(users.demo), "ACTIVE")["id"] for _ in range(2))
    held, untouched, orphan = get_held(users, server), get_held(users, intact), ids.new_uuid()
    users.admin.ok("DELETE", f"/allocations/{server}", **VERSION)
    hold(users, orphan, *held)
    yield server, held, orphan
    assert get_held(users, intact) == untouched
    delete(users.demo, server, intact)
    assert users.allocated() == {}


def get_held(users, consumer):
    allocations = users.admin.get(f"/allocations/{consumer}", **VERSION)["allocations"]
    return {uuid: row["resources"] for uuid, row in allocations.items()}


def hold(users, consumer, provider, kind="INSTANCE"):
    owner = {"project_id": users.demo.project, "user_id": users.demo.user, "consumer_type": kind}
    body = {"allocations": {provider: {"resources": {"VCPU": 2}}}, "consumer_generation": None} | owner
    users.admin.ok("PUT", f"/allocations/{consumer}", body, status=204, **VERSION)


@pytest.mark.parametrize("database", ["none", "unused", "openstacks"])
def test_audit_finds_what_heal_repairs_whichever_database_is_configured(users, damage, database, tmp_path, capsys):
    server, held, orphan = damage
    url = {"none": "", "unused": f"sqlite:///{tmp_path}/unused.db", "openstacks": users.made.url("placement")}[database]
    (tmp_path / "more.conf").write_text(f"[DEFAULT]\nstate_path = {tmp_path}\n[placement_database]\nconnection = {url}")
    files = ("--config-file", str(users.made.config), "--config-file", str(tmp_path / "more.conf"))
    if database == "unused":
        assert main(["placement", "db", "sync", *files]) == 0
    hold(users, lease := ids.new_uuid(), *held, kind="LEASE")
    capsys.readouterr()
    assert main(["placement", "audit", "-f", "json", *files, *QUICK]) == 1
    found = [(row["check"], row["subject"]) for row in json.loads(capsys.readouterr().out)]
    assert found == [("orphan", f"consumer {orphan}"), ("missing", f"server {server}")]
    assert main(["placement", "heal", "--dry-run", *files, *QUICK]) == 1
    assert get_held(users, server) == {}
    assert [main(["placement", action, *files, *QUICK]) for action in ("heal", "audit")] == [0, 0]
    assert (get_held(users, server), get_held(users, orphan)) == (held, {})
    users.admin.ok("DELETE", f"/allocations/{lease}", status=204, **VERSION)


def test_nova_manage_has_novas_options_and_exit_codes(users, damage, capsys):
    def manage(*words):
        return nova_manage.run(["--config-file", str(users.made.config), "placement", *words, *QUICK])

    server, held, orphan = damage
    capsys.readouterr()
    assert nova_manage.run(["--config-file", str(users.made.config), "cell_v2", "list_cells", "-f", "json"]) == 0
    cells = {row["name"]: row["uuid"] for row in json.loads(capsys.readouterr().out)}
    assert [manage("heal_allocations", "--cell", cell) for cell in (orphan, cells["cell0"], cells["cell1"])] == [
        127,
        4,
        0,
    ]
    assert get_held(users, server) == held
    assert [manage("audit"), manage("audit", "--delete"), manage("audit")] == [3, 4, 0]

    providers = users.admin.get("/resource_providers", **VERSION)["resource_providers"]
    users.admin.ok("DELETE", f"/allocations/{server}", **VERSION)
    hold(
        users,
        server,
        next(row["uuid"] for row in providers if row["uuid"] not in held and not row["parent_provider_uuid"]),
    )
    assert [manage("heal_allocations", "--instance", server, *force) for force in ((), ("--force",))] == [4, 0]
    assert get_held(users, server) == held
