"""kolla-ansible's containers go from Nova 34 to Kilonova and back, with the manual's commands. Guests keep running."""

import os
import shlex
import subprocess
import time
from contextlib import ExitStack, contextmanager
from unittest import mock

import pytest

from tests.kolla.installer import GLOBALS, await_health, inspect_containers, kolla, podman, read_start_times
from tests.openstack.access import ADDRESSES, CLOUD, ETC, HOSTS, await_heartbeats, control, read_manual
from tests.openstack.project import Server, new_project
from tests.takeover import guests

pytestmark = pytest.mark.skipif(
    os.environ.get("KILONOVA_TEST_VARIANT") != "kolla-ansible", reason="This needs another cloud: make takeover-kolla"
)

KOLLA, CONTROLLER = ETC / "kolla", "host1"
OTHER_CONTAINERS = ("kolla_toolbox", "nova_libvirt", "nova_ssh", "placement_api")
CONSOLE_OF_API = Server.console
OPERATIONS = ("migrate_live", "resize")


def read(heading, number=1):
    return read_manual("migrating-with-kolla-ansible", heading, number)


def on_deployment_host(commands):
    for line in commands.replace("/etc/kolla", str(KOLLA)).splitlines():
        if line.startswith("kolla-ansible"):
            kolla(*shlex.split(line)[1:])
        else:
            subprocess.run(line, shell=True, check=True)


def on_host(host, commands):
    shell = read("Prepare", 4).partition("\n")[2]
    commands = commands.replace("INTERNAL_ADDRESS", ADDRESSES[CONTROLLER])
    return control("on", host, "bash", "-ec", f"images=localhost/kilonova version=current\n{shell}\n{commands}")


def list_products():
    """Return whose images the running containers of Nova's services have."""
    rows = (row for row in inspect_containers().values() if row["Name"] not in OTHER_CONTAINERS)
    return {row["ImageName"].split("/")[1] for row in rows if row["State"]["Running"]}


def read_console(server):
    """Nova returns no log, because Podman gives libvirt's container pseudo-terminals of its own."""
    return control("on", server.host, "cat", f"/var/lib/kilonova-compute/instances/{server.id}/console.log")


def expect_nova():
    """The scheduler of Nova 34 fails all requests after the SIGHUP that ends a deployment."""
    assert list_products() == {"openstack.kolla"}
    control("on", CONTROLLER, "systemctl", "restart", "kolla-nova_scheduler-container")


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """Deploy Nova. The lines for Kilonova's images move to the file that the manual names."""
    images, mark, rest = (KOLLA / "globals.yml").read_text().partition("# What the test cloud needs")
    if images:
        lines = [line for line in images.splitlines() if not line.startswith("placement")]
        (KOLLA / "kilonova.yml").write_text("\n".join([*lines, read("Prepare"), ""]))
        (KOLLA / "globals.yml").write_text(mark + rest)
        kolla("deploy")
    expect_nova()
    with new_project(tmp_path_factory.mktemp("project")) as made, mock.patch.object(Server, "console", read_console):
        yield made


@pytest.fixture(scope="module")
def running(project):
    return guests.boot(project, ["plain", "volume"])


@contextmanager
def undisturbed(running):
    processes = [guest.get_process() for guest in running]
    with ExitStack() as stack:
        connections = [stack.enter_context(guest.connected()) for guest in running]
        yield
        for echo in connections:
            echo()
    assert [guest.get_process() for guest in running] == processes


@contextmanager
def outage(project, direction):
    """Stop the services, and expect others to run afterwards."""
    started = time.monotonic()
    on_deployment_host(read("Switch"))
    assert list_products() == set()
    yield
    print(f"{direction}: {time.monotonic() - started:.0f} s")
    await_heartbeats(project.admin)


def take_over(project):
    before = read_start_times()
    (KOLLA / "config/nova.conf").write_text(read("Prepare", 2))
    on_deployment_host(read("Prepare", 3))
    for host in HOSTS:
        on_host(host, read("Copy and compare"))
    assert "Unexplained differences: 0." in on_host(CONTROLLER, read("Copy and compare", 2))
    assert read_start_times() == before
    with outage(project, "Nova to Kilonova"):
        on_host(CONTROLLER, read("Switch", 2))
        on_deployment_host(read("Switch", 3))
    assert list_products() == {"kilonova"}
    await_health()
    status = on_host(CONTROLLER, read("Switch", 4).splitlines()[0])
    assert "host1: adopted\nhost2: adopted\nNo request has changed anything" in status


def assert_nova_compute_is_locked_out(host):
    options = ("--rm", "--privileged", "--network=host", "--volumes-from=nova_compute")
    image = ("--env=KOLLA_CONFIG_STRATEGY=COPY_ALWAYS", "localhost/openstack.kolla/nova-compute:test")
    done = subprocess.run([CLOUD, "on", host, "podman", "run", *options, *image], capture_output=True, timeout=120)
    assert done.returncode != 0
    assert b"Kilonova manages this host" in done.stdout + done.stderr


def test_nova_runs_again_before_the_first_change(project, running):
    with undisturbed(running):
        take_over(project)
        with outage(project, "Kilonova to Nova, before a change"):
            on_deployment_host(read("Before the first change"))
    expect_nova()
    running[0].operate("hard_reboot")
    control("sql", "-e", "DROP DATABASE kilonova_api; DROP DATABASE kilonova_cell0; DROP DATABASE kilonova")


def test_guests_go_to_kilonova(project, running):
    with undisturbed(running):
        take_over(project)
    for guest in running:
        assert "GUEST: ready" in CONSOLE_OF_API(guest.server)
        guest.operate(*OPERATIONS)
    running += guests.boot(project, ["plain"])
    on_host(CONTROLLER, read("Switch", 4))
    podman(host := running[-1].server.host, "restart", "nova_compute")
    assert_nova_compute_is_locked_out(host)
    await_heartbeats(project.admin)


def test_guests_go_back_with_an_export(project, running):
    export, release = read("After a change", 3), read("After a change", 4)
    with undisturbed(running):
        (GLOBALS / "nova.yml").write_text(read("After a change"))
        on_deployment_host(read("After a change", 2))
        on_host(CONTROLLER, export)
        for host in HOSTS:
            on_host(host, release)
        with outage(project, "Kilonova to Nova"):
            on_host(CONTROLLER, export.splitlines()[-1].removesuffix("--dry-run"))
            for host in HOSTS:
                on_host(host, release.removesuffix("--dry-run"))
            on_deployment_host(read("After a change", 5))
    expect_nova()
    for guest in running:
        guest.operate(*OPERATIONS)
