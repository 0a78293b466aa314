"""Aggregate changes and host deletions reach Placement, wherever the request is killed."""

from __future__ import annotations

import pytest

from kilonova.compute import aggregates, hosts, services
from kilonova.core.server import Server
from kilonova.db.queries import hosts as host_rows
from kilonova.db.queries.hosts import COMPUTE
from tests.workflows.cloud import Cloud
from tests.workflows.harness import Crash, Faults
from tests.workflows.scenarios import run_with_kills

HOST = "sim-0001"


@pytest.mark.slow
@pytest.mark.parametrize("joins", [True, False], ids=["joins", "leaves"])
def test_an_aggregate_membership_change_reaches_placement_after_any_kill(cloud: Cloud, joins: bool) -> None:
    made = aggregates.create(cloud.api, "some", None)

    def before(cloud: Cloud) -> None:
        member = HOST in aggregates.find(cloud.api, made.id).hosts
        if member and joins:
            aggregates.remove_host(cloud.api, made.id, HOST)
        elif not member and not joins:
            aggregates.add_host(cloud.api, made.id, HOST)

    def begin(cloud: Cloud) -> None:
        (aggregates.add_host if joins else aggregates.remove_host)(cloud.api, made.id, HOST)

    def expect(_alive: dict[str, Server]) -> None:
        node = hosts.get_node(cloud.api, HOST)
        assert node is not None
        mirrored, _ = cloud.placement.get_aggregates(node.uuid)
        assert (made.uuid in mirrored) == (HOST in aggregates.find(cloud.api, made.id).hosts)

    assert run_with_kills(cloud, begin, before=before, expect=expect, whole=(True,)) > 3


@pytest.mark.parametrize("at", [1, 2, 3])
def test_a_host_whose_removal_was_killed_leaves_placement_and_its_cell(cloud: Cloud, at: int) -> None:
    node = hosts.get_node(cloud.api, HOST)
    assert node is not None
    cloud.stop_agent()
    service, cell = services.get_by_host(cloud.api, HOST, COMPUTE)
    cloud.faults = Faults(at, "after", armed=True)
    with pytest.raises(Crash):
        services.delete(cloud.api, service, cell)
    cloud.kill(whole=True)
    cloud.run()
    assert cloud.placement.list_providers(uuid=node.uuid) == []
    with cloud.files["api"].read() as connection:
        assert host_rows.get_cells(connection, [HOST]) == {}
