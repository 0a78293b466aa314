"""Moves the two libvirt hosts from Nova to Kilonova and back, as docs/deploy/migrating-from-nova.md says."""

import json
import time
from contextlib import ExitStack, contextmanager
from uuid import uuid4

from tests.openstack.access import ETC, HOSTS, await_heartbeats, control, wait_long
from tests.takeover.deployment import NOVA_PORTS, run, sql

NOVA_APIS = ("nova-api", "nova-metadata")
NOVA_WORKERS = ("nova-conductor", "nova-scheduler", "nova-compute1", "nova-compute2")


def check_hosts():
    for host in HOSTS:
        words = ("--config-file", ETC / f"nova-compute{host[-1]}.conf", "--dry-run", "-f", "json")
        assert json.loads(run("import", "host", *words, host=host))["obstacles"] == []


def copy_and_compare(kilonova):
    """Return the result of the comparison."""
    check_hosts()
    kilonova.copy()
    return kilonova.compare()


def switch(kilonova):
    """Replace Nova's control plane. Return the seconds until reads work again, and until writes do."""
    started = time.monotonic()
    control("stop", *NOVA_APIS)
    kilonova.start_apis(NOVA_PORTS)
    reads = time.monotonic() - started
    control("stop", *NOVA_WORKERS, *(["placement"] if kilonova.placement else []))
    kilonova.copy("--final")
    if kilonova.placement:
        kilonova.start_placement()
    kilonova.start_workers()
    return reads, time.monotonic() - started


def adopt(kilonova, host):
    kilonova.start_agent(host)
    wait_long(lambda: f"{host}: adopted" in run("import", "status", "--config-file", kilonova.file))


def start_nova(admin, name, *, placement):
    """Start Nova on the databases of a name, and wait until both hosts have reported."""
    if placement:
        control("call", "start_placement", name)
    control("call", "start_nova", name)
    responds = time.monotonic()
    await_heartbeats(admin)
    return responds


def finish(kilonova):
    """End the takeover. Only then do the conductor's reconcilers delete an expired console token."""
    table = f"{kilonova.name}_cell1.console_auth_tokens"
    columns = "token_hash, console_type, host, port, instance_uuid, expires, created_at"
    sql(f"INSERT INTO {table} ({columns}) VALUES ('expired', 'novnc', 'host1', 5900, '{uuid4()}', 1, now())")
    find = f"SELECT id FROM {table} WHERE token_hash = 'expired'"
    assert "report-only mode" in run("reconcile", "console_tokens")
    assert sql(find)
    run("import", "finish", "--config-file", kilonova.file)
    run("reconcile", "console_tokens")
    assert not sql(find)


def go_back(kilonova, admin, name):
    """Export into new databases of a name, and start Nova on them. Return the seconds without an API."""
    control("call", "make_nova_databases", name)
    kilonova.export(name, "--dry-run")
    for host in HOSTS:
        run("export", "host", "--config-file", ETC / f"agent{host[-1]}.conf", "--dry-run", host=host)
    started = time.monotonic()
    kilonova.stop()
    kilonova.export(name)
    for host in HOSTS:
        run("export", "host", "--config-file", ETC / f"agent{host[-1]}.conf", host=host)
    return start_nova(admin, name, placement=kilonova.placement) - started


def assert_agent_refuses_another_hosts_file(kilonova):
    kilonova.stop("agent1")
    refusal = run("agent", "--config-file", ETC / "agent2.conf", host="host1", code=1)
    assert "Its compute_id is that of the host host1" in refusal


def assert_nova_compute_is_locked_out(host):
    """Start it with its conductor, as an installer would."""
    control("start", "nova-conductor")
    start_locked_out(host)
    control("stop", "nova-conductor")


def start_locked_out(host):
    """Start a host's nova-compute, which must fail."""
    name, log = f"nova-compute{host[-1]}", ETC.parent / f"log/nova-compute{host[-1]}.log"
    control("start", name)
    wait_long(lambda: "Unable to parse UUID" in log.read_text().rpartition("== started")[2], explain=log.read_text)
    control("stop", name)


def take_over(kilonova, running, before_agents=lambda: None):
    """Switch, while a connection to each guest is open."""
    assert copy_and_compare(kilonova)["compared"]["server"] >= len(running)
    processes = [guest.get_process() for guest in running]
    with ExitStack() as stack:
        connections = [stack.enter_context(guest.connected()) for guest in running]
        print("Nova to Kilonova: no reads for {:.0f} s, no writes for {:.0f} s".format(*switch(kilonova)))
        before_agents()
        for host in HOSTS:
            adopt(kilonova, host)
            for echo in connections:
                echo()
    assert [guest.get_process() for guest in running] == processes


def give_back(kilonova, project, running, name):
    processes = [guest.get_process() for guest in running]
    with ExitStack() as stack:
        connections = [stack.enter_context(guest.connected()) for guest in running]
        print(f"Kilonova to Nova: no API for {go_back(kilonova, project.admin, name):.0f} s")
        for echo in connections:
            echo()
    assert [guest.get_process() for guest in running] == processes


def restart_nova_compute(admin, options):
    """Restart both hosts' nova-compute with more options, given as the text of a configuration file."""
    (ETC / "compute.conf").write_text(options)
    control("stop", "nova-compute1", "nova-compute2")
    start_nova(admin, "nova", placement=False)


@contextmanager
def without_options():
    """Remove the options of `restart_nova_compute` from the hosts' files. nova-compute gets them at its next start."""
    options = (ETC / "compute.conf").read_text()
    (ETC / "compute.conf").write_text("")
    for host in HOSTS:
        control("call", "configure_nova_host", host[-1])
    yield
    (ETC / "compute.conf").write_text(options)
