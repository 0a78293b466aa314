"""The procedure of docs/deploy/upgrades.md, with processes of a release and of this version running together."""

import json
import os
from collections import Counter
from contextlib import ExitStack

import pytest

from kilonova.cmd.main import main
from tests.deploy.deployment import HOSTS, POOL, deployment
from tests.deploy.temporary_databases import databases
from tests.deploy.users_and_invariants import FLAVOR, DeploymentUsers, wait_until_consistent
from tests.support.processes import command, end
from tests.support.resources import (
    act,
    create,
    image,
    network,
    server_gone,
    volume,
    wait_for_status,
    wait_for_volume_status,
)
from tests.upgrade.keep import up
from tools.released import environment_of, release_names

PATIENCE = 90
ORDER = ("placement", "agent", "scheduler", "conductor", "api", "embedded")
KINDS = ("postgresql", "mariadb")
PLACEMENT = {"service": "/placement", "OpenStack_API_Version": "placement 1.38"}


def use_release(patch, code):
    """Let new processes run the code of a release, until the patch ends."""
    for name, value in environment_of(code).items():
        patch.setenv(name, value)
    assert command("--version").stdout.split()[1] in (code / "kilonova/__init__.py").read_text()


def boot(user, flavor, group=None):
    server = {"name": "s", "flavorRef": flavor, "imageRef": image(user), "networks": [{"uuid": network(user)}]}
    body = {"server": server, "os:scheduler_hints": {"group": group} if group else {}}
    return wait_for_status(user, user.ok("POST", "/servers", body, status=202)["server"]["id"], "ACTIVE", PATIENCE)[
        "id"
    ]


def delete(user, server):
    user.ok("DELETE", f"/servers/{server}", status=204)
    server_gone(user, server, PATIENCE)


def assert_derived_data(admin, demo, count):
    """Placement's usage, the usage of quotas and the search by address agree with the `count` servers."""
    servers = demo.get("/servers/detail")["servers"]
    assert len(servers) == count
    usages = admin.get(f"/usages?project_id={demo.project}&consumer_type=all", **PLACEMENT)["usages"]["all"]
    assert (usages["VCPU"], usages["consumer_count"]) == (count, count)
    limits = demo.get("/limits")["limits"]["absolute"]
    assert (limits["totalInstancesUsed"], limits["totalCoresUsed"]) == (count, count)
    for server in servers:
        (address,) = [row["addr"] for rows in server["addresses"].values() for row in rows]
        assert [row["id"] for row in demo.get(f"/servers?ip=^{address}$")["servers"]] == [server["id"]]


def database_states(capsys, config):
    """The states that `kilonova db version` shows, with their numbers."""
    capsys.readouterr()
    assert main(["db", "version", "-f", "json", "--config-file", str(config)]) == 0
    return Counter(row["state"] for row in json.loads(capsys.readouterr().out))


def cases(gating=None):
    return [
        pytest.param(*case, marks=pytest.mark.integration if case == gating else pytest.mark.full)
        for case in ((release, kind) for release in release_names() for kind in KINDS)
    ]


@pytest.mark.parametrize(("release", "kind"), cases(gating=("66f92a6", "postgresql")))
def test_what_the_old_version_writes_after_db_sync_is_counted_by_the_new_one(release, kind, code_of, tmp_path, capsys):
    state, config = tmp_path / "state", tmp_path / "kilonova.conf"
    groups = {"api": "api_database", "cell": "database", "placement": "placement_database"}
    with databases(kind, (*groups, "cell_cell0")) as url:
        config.write_text("".join(f"[{group}]\nconnection = {url(name)}\n{POOL}\n" for name, group in groups.items()))
        with ExitStack() as old:
            with pytest.MonkeyPatch.context() as patch:
                use_release(patch, code_of(release))
                cloud = old.enter_context(up(state, "--config-file", str(config)))
                environment = dict(os.environ)
            demo = cloud.login("demo")
            servers = [boot(demo, "42") for _ in range(2)]
            assert main(["db", "sync", "--config-file", str(config)]) == 0
            assert ("stop all old conductors" in capsys.readouterr().err) == (release == "66f92a6")
            servers += [boot(demo, "42") for _ in range(4)]
            delete(demo, servers.pop(0))
            recording = str(tmp_path / "scheduling.json")
            assert command("record", recording, "--state-dir", str(state), environment=environment).returncode == 0
            stale = {state.split()[0] for state in database_states(capsys, config) if "out of date" in state}
            assert stale == (
                {"quota_usages", "instance_addresses", "project_usages"} if release == "66f92a6" else set()
            )
        with up(state, "--config-file", str(config)) as cloud:
            admin, demo = cloud.login("admin"), cloud.login("demo")
            assert_derived_data(admin, demo, 5)
            for server in servers[:4]:
                delete(demo, server)
            assert_derived_data(admin, demo, 1)
        assert database_states(capsys, config) == {"up to date": 4}
    assert main(["replay", recording]) == 0


def start(process):
    process.start()
    process.says("ready: ")


class Users:
    """Work that goes on during an upgrade. Three servers in a group with anti-affinity are replaced in turn."""

    def __init__(self, cloud):
        self.demo = cloud.demo
        lifted = {"quota_set": {"server_group_members": -1}}  # 66f92a6 counts deleted members too
        cloud.admin.ok("PUT", f"/os-quota-sets/{self.demo.project}", lifted)
        body = {"server_group": {"name": "apart", "policy": "anti-affinity"}}
        self.group = self.demo.ok("POST", "/os-server-groups", body)["server_group"]["id"]
        self.members = [self.add_member() for _ in range(3)]

    def add_member(self):
        return boot(self.demo, FLAVOR["id"], self.group)

    def work(self):
        demo, oldest = self.demo, self.members.pop(0)
        self.members.append(self.add_member())
        disk = volume(demo)
        demo.ok("POST", f"/servers/{oldest}/os-volume_attachments", {"volumeAttachment": {"volumeId": disk}})
        wait_for_volume_status(demo, disk, "in-use")
        act(demo, oldest, "os-stop")
        wait_for_status(demo, oldest, "SHUTOFF", PATIENCE)
        act(demo, oldest, "reboot", {"type": "HARD"})
        wait_for_status(demo, oldest, "ACTIVE", PATIENCE)
        delete(demo, oldest)
        wait_for_volume_status(demo, disk, "available")
        demo.ok("DELETE", f"/volumes/{disk}", service="/volume/v3", status=202)


@pytest.mark.parametrize(("release", "kind"), cases())
def test_processes_are_replaced_one_by_one_while_users_work(release, kind, code_of, tmp_path, capsys):
    with ExitStack() as stack:
        with pytest.MonkeyPatch.context() as patch:
            use_release(patch, code_of(release))
            made = stack.enter_context(deployment(kind, tmp_path))
        cloud = DeploymentUsers(made)
        cloud.settle_in(2 * HOSTS)
        users = Users(cloud)
        assert main(["db", "sync", "--config-file", str(made.config)]) == 0
        for service in ORDER:
            processes = [one for name, one in made.processes.items() if name.startswith(service)]
            if (release, service) == ("66f92a6", "conductor"):  # see the upgrade notes
                users.work()
                assert set(end(processes).values()) == {0}
                waiting = create(cloud.demo)
                for process in processes:
                    start(process)
                delete(cloud.demo, wait_for_status(cloud.demo, waiting, "ACTIVE", PATIENCE)["id"])
                continue
            for process in processes:
                users.work()
                process.terminate()
                assert process.ends() == 0
                start(process)
        assert database_states(capsys, made.config) == {"up to date": 4}
        assert_derived_data(cloud.admin, cloud.demo, 3)
        users.work()
        users.members += [users.add_member() for _ in range(3)]
        assert len({server["OS-EXT-SRV-ATTR:host"] for server in cloud.servers()}) == 2 * HOSTS
        assert_derived_data(cloud.admin, cloud.demo, 6)
        wait_until_consistent(cloud)
