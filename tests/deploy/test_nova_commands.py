"""A cloud is installed with the commands of installers, and runs under the names of Nova's services."""

import json
import os
import signal
import socket
import subprocess
from contextlib import ExitStack, contextmanager
from urllib.parse import urlsplit

import pytest
from websockets.sync.client import connect

from kilonova.core import ids
from tests.deploy.deployment import DATABASES, HOSTS, SMALL_POOL, Deployment, Ports, configuration, deployment_lock
from tests.deploy.temporary_databases import databases
from tests.deploy.users_and_invariants import DeploymentUsers, wait_until_consistent
from tests.ports import free_port
from tests.rabbitmq import virtual_host
from tests.support.processes import ROOT, Process, assert_no_thread_crashed, command, end
from tests.support.resources import PLACEMENT, VOLUME, boot, delete, open_console, token_of
from tests.support.waiting import wait_until

TEMPLATE = "{scheme}://{username}:{password}@{hostname}:{port}/{path}?{query}"


class Installer:
    """Runs Nova's programs. Their default file is a nova.conf without Placement's database, in their home directory."""

    def __init__(self, made, region_broker, cell_broker):
        self.made, self.bin = made, made.directory / "bin"
        self.region_broker, self.cell_broker = region_broker, cell_broker
        self.environment = {"HOME": str(made.directory), "PYTHONPATH": str(ROOT)}
        self.file = made.directory / ".nova/nova.conf"
        self.file.parent.mkdir()
        text = made.config.read_text().replace(f"connection = {made.url('placement')}\n", "")
        text = text.replace(region_broker, cell_broker)
        self.file.write_text(text.replace("discover_hosts_in_cells_interval = 60", ""))
        assert command("nova-commands", str(self.bin)).returncode == 0

    def write(self, name, text):
        (self.made.directory / name).write_text(text)
        return f"--config-file={self.made.directory / name}"

    def run(self, line, code=0):
        program, *words = line.split()
        environment = {name: value for name, value in os.environ.items() if not name.startswith("OS_")}
        done = subprocess.run(
            [self.bin / program, *words],
            capture_output=True,
            text=True,
            env=environment | self.environment,
            timeout=120,
        )
        assert done.returncode == code, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    def start(self, name, line, **environment):
        program, *words = line.split()
        process = self.made.processes[name] = Process(name, words, self.made.directory, [str(self.bin / program)])
        process.start(**self.environment, **environment)
        return process


@contextmanager
def open_installer(kind, directory, own_broker):
    with ExitStack() as stack:
        stack.enter_context(deployment_lock())
        broker, url = stack.enter_context(virtual_host()), stack.enter_context(databases(kind, DATABASES))
        cell_broker = stack.enter_context(virtual_host()) if own_broker else broker
        free = Ports.free()
        ports = Ports(free.embedded, free.keystone, free.apis[0], free.placements[0], free.apis, free.placements)
        config = configuration(directory, ports, url, broker, pool=SMALL_POOL)
        made = Deployment(directory, ports, config, url, DATABASES)
        stack.callback(lambda: end(made.processes.values()))
        yield Installer(made, broker, cell_broker)
    assert_no_thread_crashed(directory)


def install(installer):
    """Run the database commands of openstack-ansible, whose cell has templates for URLs."""
    made, manage = installer.made, f"nova-manage --config-file {installer.file}"
    installer.run(f"{manage} api_db sync")
    assert "cell0" not in installer.run(f"{manage} cell_v2 list_cells")
    installer.run(f"{manage} cell_v2 map_cell0 --database_connection {made.url('cell0')}")
    installer.run(f"{manage} db sync")
    database, broker = (
        TEMPLATE.replace("{path}", urlsplit(url).path[1:]) for url in (made.url("cell1"), installer.cell_broker)
    )
    installer.run(
        f"{manage} cell_v2 create_cell --name cell1 --database_connection {database} --transport-url {broker}"
    )
    installer.run(f"{manage} db online_data_migrations")
    assert command("placement", "db", "sync", "--config-file", str(made.config)).returncode == 0


def start_services(installer, proxy_port):
    """Start the services as kolla-ansible configures them, and wait for the notification of a Type=notify unit."""
    made, text = installer.made, installer.file.read_text()
    made.add("embedded", "embedded").start()
    made.add("placement", "placement", "--port", str(made.ports.placement)).start()
    made.add("api", "api", "--port", str(made.ports.compute)).start()
    made.first("api").says("ready: ")
    region_text = text.replace(installer.cell_broker, installer.region_broker)
    region = installer.write("region.conf", region_text.replace(made.url("cell1"), made.url("cell0")))
    cell_only = text.replace(f"connection = {made.url('api')}\n", "")
    proxy = installer.write("proxy.conf", f"{cell_only}[vnc]\nnovncproxy_host=127.0.0.1\nnovncproxy_port={proxy_port}")
    host = installer.write("host.conf", cell_only.replace(f"connection = {made.url('cell1')}\n", ""))
    own = f"[DEFAULT]\ncompute_driver = fake.FakeDriver\nstate_path = {made.directory}/agent-1\nhost = node1\n"
    driver = installer.write("driver.conf", f"{own}[simulated]\nhosts = {HOSTS}\n")
    address = f"kilonova-{ids.new_hex()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{address}")
        systemd.settimeout(10)
        installer.start("conductor", "nova-conductor", NOTIFY_SOCKET=f"@{address}")
        installer.start("super-conductor", f"nova-conductor {region} --log-file super-conductor.log")
        installer.start("scheduler", f"nova-scheduler {region}")
        installer.start("compute", f"nova-compute {host} {driver} --log-file={made.directory}/log/compute.log")
        installer.start("proxy", f"nova-novncproxy {proxy} --web /usr/share/novnc/")
        for process in made.processes.values():
            process.says("ready: ")
        assert systemd.recv(100) == b"READY=1"


def check_hangup(installer):
    """SIGHUP ends no service, and applies a new `log_file`."""
    made = installer.made
    installer.file.write_text(f"{installer.file.read_text()}\n[DEFAULT]\nlog_file = reloaded.log\n")
    logs = {"conductor": "reloaded", "scheduler": "nova-scheduler", "compute": "compute", "proxy": "nova-novncproxy"}
    for name, log in logs.items():
        os.kill(made.processes[name].pid, signal.SIGHUP)
        path = made.directory / f"log/{log}.log"
        wait_until(lambda path=path: path.exists() and "Reloaded after SIGHUP" in path.read_text(), 30)


def check_placement_commands(installer, users, server):
    """The audit needs no access to Placement's database."""
    held, orphan = users.admin.get(f"/allocations/{server}", service=PLACEMENT)["allocations"], ids.new_uuid()
    installer.run("nova-manage placement audit --verbose")
    users.admin.ok("DELETE", f"/allocations/{server}", service=PLACEMENT)
    body = {"allocations": {next(iter(held)): {"resources": {"VCPU": 1}}}, "project_id": "p", "user_id": "u"}
    users.admin.ok("PUT", f"/allocations/{orphan}", body, service=PLACEMENT, OpenStack_API_Version="placement 1.12")
    installer.run("nova-manage placement heal_allocations --age 0 --pause 0")
    installer.run("nova-manage placement audit --delete --pause 0", 4)
    assert list(users.allocated()) == [server]
    installer.run("nova-manage placement sync_aggregates")


@pytest.mark.full
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("kind", "own_broker"), [("postgresql", False), ("mariadb", True)])
def test_a_cloud_is_installed_and_run_with_novas_commands(kind, own_broker, tmp_path):
    with open_installer(kind, tmp_path, own_broker) as installer:
        install(installer)
        start_services(installer, port := free_port())
        users = DeploymentUsers(installer.made)
        path = "/resource_providers"
        wait_until(lambda: len(users.admin.get(path, service=PLACEMENT)["resource_providers"]) == HOSTS, 60)
        wait_until(
            lambda: (
                installer.run("nova-manage cell_v2 discover_hosts --by-service") == ""
                and installer.run("nova-manage cell_v2 list_hosts").count("cell1") == HOSTS
            ),
            60,
        )
        assert installer.run("nova-status upgrade check").count("Result: Success") == 6
        check_hangup(installer)
        users.settle_in(HOSTS)
        volume = users.demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service=VOLUME)["volume"]["id"]
        server = boot(users.demo)
        users.demo.ok(
            "POST", f"/servers/{server['id']}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}
        )
        assert "is in cell: cell1" in installer.run(f"nova-manage cell_v2 verify_instance --uuid {server['id']}")
        token = token_of(open_console(users.demo, server, "vnc", "novnc"))
        with connect(f"ws://127.0.0.1:{port}/?token={token}", proxy=None) as console:
            assert console.recv(timeout=60) == b"RFB 003.008\n"
        line = f"nova-manage volume_attachment show {server['id']} {volume} --json"
        wait_until(lambda: "driver_volume_type" in json.loads(installer.run(f"{line} --connection_info")), 30)
        check_placement_commands(installer, users, server["id"])
        delete(users.demo, server["id"])
        users.demo.ok("DELETE", f"/volumes/{volume}", service=VOLUME)
        wait_until_consistent(users)
        installer.run("nova-manage db archive_deleted_rows --until-complete --all-cells --task-log", 1)
        installer.run("nova-manage db purge --all --all-cells")
        assert set(end(installer.made.processes.values()).values()) == {0}
