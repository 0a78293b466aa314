"""Hosts on which Nova's fake driver and Kilonova's simulated driver have the same guests.

As a program, it is their `[takeover] host_command`.
"""

import shutil
import sqlite3
import sys
from contextlib import closing

from tests.openstack.access import ETC, User, control
from tests.takeover.deployment import KILONOVA, get_url
from tests.takeover.gradual.shared_cloud import NAME

_STATE = ETC.parent / "state"


def start(count):
    """Run so many hosts of Nova, whose guests outlast their processes, and return their names."""
    hosts = [f"sim-{number:04}" for number in range(1, count + 1)]
    compute = User("admin", "admin").compute
    for service in compute.get("/os-services?binary=nova-compute")["services"]:
        control("stop", service["host"])
        if service["host"] not in hosts:
            compute.delete(f"/os-services/{service['id']}")
    for host in hosts:
        (_STATE / host / "guests").mkdir(parents=True, exist_ok=True)
        control("call", "up_nova_compute", host)
    for host in hosts:
        control("call", "await_nova_host", host)
    control("call", "discover_nova_hosts")
    return hosts


def list_guests(host):
    """Return the UUIDs of a host's guests, on either side."""
    if not (store := _STATE / host / "agent/guests.db").exists():
        return {path.name for path in (_STATE / host / "guests").iterdir()}
    with closing(sqlite3.connect(store)) as connection:
        return {uuid for (uuid,) in connection.execute("SELECT server FROM guests")}


def _start_agent(host):
    directory, file = _STATE / host / "agent", ETC / f"agent-{host}.conf"
    if not directory.exists():
        _adopt(host, directory)
    options = (
        f"host = {host}\nstate_path = {directory}\ncompute_driver = tests.takeover.aging.simulated_hosts:create_driver"
    )
    file.write_text(f"{(ETC / f'{NAME}.conf').read_text()}\n[DEFAULT]\n{options}\n")
    control("call", "start", f"kn-{host}", "controller", *KILONOVA, "agent", "--config-file", file)


def _adopt(host, directory):
    from tests.takeover.aging import simulated_hosts
    from tests.takeover.aging.old_cloud import Database

    guests, cell, partial = list_guests(host), Database(get_url(f"{NAME}_cell1")), directory.with_suffix(".partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir()
    simulated_hosts.write(partial, cell.select("compute_nodes", host=host), cell, guests)
    partial.rename(directory)
    assert list_guests(host) == guests, "Kilonova lacks the server of a guest"


def _release(host):
    guests, directory = list_guests(host), _STATE / host / "guests"
    shutil.rmtree(directory)
    directory.mkdir()
    for uuid in guests:
        (directory / uuid).touch()
    shutil.rmtree(_STATE / host / "agent", ignore_errors=True)


_STEPS = {
    "check": list_guests,
    "stop-nova": lambda host: control("stop", host),
    "start-agent": _start_agent,
    "check-release": list_guests,
    "stop-agent": lambda host: control("stop", f"kn-{host}"),
    "release": _release,
    "start-nova": lambda host: control("start", host),
}

if __name__ == "__main__":
    _STEPS[sys.argv[2]](sys.argv[1])
