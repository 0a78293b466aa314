"""Test helpers that request resizes, migrations, shelving and evacuation, and create servers for them."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any

from kilonova.cells.cell_databases import CELL0
from kilonova.compute.servers import evacuate as evacuating
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers import resize as resizing
from kilonova.compute.servers import shelve as shelving
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.migration_setup import ChangeCell
from kilonova.core.server import Server
from kilonova.db import cell_schema
from kilonova.db.queries import build_requests, cross_cell_copy
from kilonova.virt.simulated.settings import generate_host_names
from tests.workflows.cloud import HOSTS, Cloud
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import booted, call_use_case, from_volume, guaranteed_port, server_group

TINY = "1"


def build_requester(use_case: Callable[..., object], *arguments: Any, **named: Any) -> Callable[[Cloud, str], str]:
    """Return a function that calls `use_case(api, ctx, found, …)` for a server in a new request context."""

    def ask(cloud: Cloud, server: str) -> str:
        call_use_case(cloud, server, use_case, *arguments, **named)
        return server

    return ask


def _resize_on_its_host(api: Any, ctx: Any, found: Any) -> None:
    settings = dataclasses.replace(api.settings, allow_resize_to_same_host=True)
    resizing.resize(dataclasses.replace(api, settings=settings), ctx, found, TINY, None)


resize = build_requester(resizing.resize, TINY, None)
resize_on_its_host = build_requester(_resize_on_its_host)
migrate = build_requester(resizing.migrate, None)
confirm = build_requester(resizing.confirm)
confirm_after_reset = build_requester(resizing.confirm, "confirm-after-reset")
revert = build_requester(resizing.revert)
reset = build_requester(lock_and_reset.reset, "active")
shelve = build_requester(shelving.shelve)
offload = build_requester(shelving.offload)
unshelve = build_requester(shelving.unshelve, {})
evacuate = build_requester(evacuating.evacuate, {}, forced=False, stopped=False)


def migrate_to_an_alternate(cloud: Cloud, server: str) -> str:
    """Cold migrate a server whose guest fails to start on the first destination."""
    cloud.failing_spawns = 1
    return migrate(cloud, server)


def force_down(cloud: Cloud, host: str | None, down: bool = True) -> None:
    """Set or clear a host's forced-down flag. Its agent keeps running."""
    rows = cell_schema.services
    with cloud.files["cell1"].write() as connection:
        connection.execute(rows.update().where(rows.c.host == host).values(forced_down=down))
    if hasattr(cloud, "process"):  # the caches of a simulated cloud expire
        cloud.process.directory.clear_cache()


def server_with_bandwidth(cloud: Cloud) -> str:
    """An ACTIVE server in a group, with a volume, and a port for which its host reserves bandwidth."""
    networks, hints = [{"port": guaranteed_port(cloud)}], {"group": [server_group(cloud)]}
    return booted(cloud, networks=networks, hints=hints, devices=from_volume())[0]


def server_bound_to_its_host(cloud: Cloud) -> str:
    """An ACTIVE server that has to stay beside another one."""
    return booted(cloud, 2, networks="none", hints={"group": [server_group(cloud, "affinity")]})[0]


def server_on_a_dead_host(cloud: Cloud) -> str:
    """An ACTIVE server whose host is forced down."""
    server = server_with_bandwidth(cloud)
    force_down(cloud, get_live_servers(cloud)[server][1].host)
    return server


def server_reset_after_a_resize(cloud: Cloud) -> str:
    """A server that waited for the confirmation of a resize when an administrator set it to ACTIVE."""
    server = resize(cloud, booted(cloud, networks="none")[0])
    cloud.run()
    return reset(cloud, server)


def server_reset_on_a_lost_destination(cloud: Cloud) -> str:
    """A resized server whose new host is forced down, and that an administrator has set to ACTIVE."""
    server = server_reset_after_a_resize(cloud)
    force_down(cloud, get_live_servers(cloud)[server][1].host)
    return server


def server_in_the_wrong_cell(cloud: Cloud) -> str:
    """A server whose rows are not in the cell of its host. cell0 stands for a second cell."""
    (server,) = booted(cloud, devices=from_volume(), tags=["red"])
    mapping = build_requests.get_mapping(cloud.files["api"], server)
    assert mapping is not None
    with cloud.files["cell1"].write() as connection:
        rows = cross_cell_copy.read(connection, server)
        cross_cell_copy.delete(connection, server)
    with cloud.files["cell0"].write() as connection:
        cross_cell_copy.insert(connection, server, rows)
    with cloud.files["api"].write() as connection:
        build_requests.change_cell(connection, mapping, CELL0)
    return server


def change_cell(cloud: Cloud, server: str) -> str:
    """Move a server's database rows to the cell of its host, unless they are there already."""
    if get_live_servers(cloud)[server][0] == "cell1":
        return server
    return build_requester(start_action, "change-cell", ChangeCell(cloud.cell1))(cloud, server)


def after(cloud: Cloud, server: str, *requests: Callable[[Cloud, str], object]) -> Server:
    """Run each request, checking for leaks after it, and return the server."""
    for request in requests:
        request(cloud, server)
        cloud.run()
        assert_stable(cloud)
    return get_live_servers(cloud)[server][1]


def force_all_down(cloud):
    for host in generate_host_names(HOSTS):
        force_down(cloud, host)
