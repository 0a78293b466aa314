"""Heat, set up by the commands of docs/deploy/heat.md, manages a stack in `kilonova up`."""

from __future__ import annotations

import json
import re
import shutil
import socket
import subprocess
import textwrap
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import psutil
import pytest

from tests import rabbitmq
from tests.deploy.temporary_databases import database_with_driver
from tests.ports import free_port
from tests.suites.environment import guarded
from tests.suites.programs import Shell
from tests.support.cloud_process import NETWORKS, CloudProcess
from tests.support.processes import ROOT
from tests.support.resources import image
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/deploy/heat.md"
HEAT = ROOT / ".venv-heat"
TEMPLATE = Path(__file__).with_name("heat_stack.yaml")

pytestmark = [
    pytest.mark.skipif(not (HEAT / ".done").exists(), reason="Heat is not installed: make heat"),
    pytest.mark.timeout(900),
]


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[CloudProcess]:
    with closing(CloudProcess(tmp_path / "state")) as process:
        process.start(*NETWORKS)
        yield process


@pytest.fixture
def shell(cloud: CloudProcess, tmp_path: Path) -> Iterator[Shell]:
    """The shell of the user demo, while Heat runs."""
    port, settings = free_port(), tmp_path / "heat/etc/heat"
    shutil.copytree(HEAT / "etc/heat", settings)
    (tmp_path / "heat/bin").symlink_to(HEAT / "bin")
    with (
        rabbitmq.virtual_host() as broker,
        database_with_driver("mariadb", "pymysql") as database,
        (tmp_path / "heat.log").open("w") as log,
    ):
        page = PAGE.read_text().replace("8004", str(port)).replace("http://127.0.0.1:8774", cloud.url)
        page = re.sub(r"mysql\+pymysql://\S+", database, re.sub(r"rabbit://\S+", broker, page))
        blocks = re.findall(r"```(?:sh|ini)\n(.*?) *```", page, re.DOTALL)
        accounts, configuration, start = map(textwrap.dedent, blocks)
        Shell(tmp_path, guarded(HOME=tmp_path), cloud.run("env", "--admin"))("sh", "-ec", accounts)
        (settings / "heat.conf").write_text(configuration)
        options = {"cwd": tmp_path, "env": guarded(HOME=tmp_path), "stdout": log, "stderr": log}
        services = subprocess.Popen(["sh", "-ec", start + "wait"], start_new_session=True, **options)
        try:
            wait_until(lambda: _is_listening(port) or services.poll() is not None, 180)
            yield Shell(tmp_path, guarded(HOME=tmp_path), cloud.run("env"))
        finally:
            for child in psutil.Process(services.pid).children(recursive=True) if services.poll() is None else ():
                with suppress(psutil.NoSuchProcess):
                    child.kill()  # heat-engine leaves the process group
            services.kill()
            services.wait()
            print((tmp_path / "heat.log").read_text()[-20_000:])


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def test_heat_creates_scales_updates_and_deletes_a_stack_with_its_default_settings(cloud, shell):
    demo, admin = cloud.login("demo"), cloud.login("admin")

    def stack(*words):
        return shell("heat/bin/openstack", "stack", *words)

    def list_servers():
        servers = demo.get("/servers/detail")["servers"]
        return sorted((server["name"], server["status"], server["flavor"]["original_name"]) for server in servers)

    def list_identity(path):
        return admin.get(path, service="/identity/v3")[path.partition("?")[0].rpartition("/")[2]]

    def list_network(plural, query=""):
        return demo.get(f"/{plural}?{query}", service="/networking/v2.0")[plural]

    parameters = ("--parameter", f"image={image(demo)}", "--parameter", "flavor=m1.tiny")
    stack("create", "--wait", "--template", TEMPLATE, *parameters, "shop")
    assert list_servers() == [("front", "ACTIVE", "m1.tiny"), ("worker", "ACTIVE", "m1.tiny")]
    (address,) = list_network("floatingips")
    output = json.loads(stack("output", "show", "--format", "json", "shop", "address"))
    assert (output["output_value"], address["status"]) == (address["floating_ip_address"], "ACTIVE")
    (trust,) = list_identity("/OS-TRUST/trusts")
    assert (trust["trustee_user_id"], trust["impersonation"]) == (list_identity("/users?name=heat")[0]["id"], True)
    in_domain = f"?domain_id={list_identity('/domains?name=heat')[0]['id']}"
    assert len(list_identity(f"/projects{in_domain}")) == 1
    assert len(list_identity(f"/users{in_domain}")) > 1

    stack("resource", "signal", "shop", "grow")  # Heat handles a signal with a token of the trust
    wait_until(lambda: list_servers().count(("worker", "ACTIVE", "m1.tiny")) == 2, 120, interval=1)
    wait_until(lambda: "SIGNAL_COMPLETE" in stack("event", "list", "--resource", "grow", "shop"), 120, interval=1)

    stack("update", "--wait", "--existing", "--parameter", "flavor=m1.small", "shop")
    assert list_servers()[0] == ("front", "ACTIVE", "m1.small")

    stack("delete", "--wait", "--yes", "shop")
    assert list_servers() == list_network("floatingips") == []
    assert list_network("networks", "name=of-stack") == list_network("routers", "name=of-stack") == []
    assert list_identity("/OS-TRUST/trusts") == list_identity(f"/projects{in_domain}") == []
    assert [user["name"] for user in list_identity(f"/users{in_domain}")] == ["heat_admin"]
    assert "Traceback" not in cloud.said()
