"""An unreachable cell is left out of lists, and its hosts are reported as unknown."""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.compute import availability_zones, hypervisors, services
from kilonova.compute.api_context import ApiContext
from kilonova.sql.error_kinds import is_unreachable


def test_services_of_a_cell_that_is_down_are_bare_records(api: ApiContext) -> None:
    assert [(one.binary, one.host, one.service is None) for one in services.list_all(api)] == [
        ("nova-compute", "here", False),
        ("nova-conductor", "controller", False),
        ("nova-compute", "there", True),
    ]


def test_filters_hold_for_bare_records_too(api: ApiContext) -> None:
    assert [one.host for one in services.list_all(api, host="there")] == ["there"]
    assert [one.host for one in services.list_all(api, host="there", binary="nova-compute")] == ["there"]
    assert services.list_all(api, binary="nova-scheduler") == []


def test_the_api_s_own_service_is_never_listed(api: ApiContext) -> None:
    assert "nova-osapi_compute" not in [one.binary for one in services.list_all(api)]
    (internal,) = [zone for zone in availability_zones.list_zones(api) if zone.name == "internal"]
    assert [service.binary for service in internal.hosts["controller"]] == ["nova-conductor"]


def test_zones_and_hypervisors_are_those_of_the_other_cells(api: ApiContext) -> None:
    assert [zone.name for zone in availability_zones.list_zones(api)] == ["internal", "nova"]
    assert [one.node.host for one in hypervisors.list_page(api, None, None)] == ["here"]
    assert [one.node.host for one in hypervisors.search_by_hostname(api, "er")] == ["here"]
    assert hypervisors.get_statistics(api)["count"] == 1


@pytest.mark.parametrize("get_by_id", [services.get_by_id, hypervisors.get_by_id])
def test_what_is_not_in_the_other_cells_may_be_in_the_one_that_is_down(api: ApiContext, get_by_id) -> None:
    with pytest.raises(sa.exc.SQLAlchemyError) as failed:
        get_by_id(api, "99")
    assert is_unreachable(failed.value)


@pytest.mark.parametrize("wrong", ["INSERT INTO aggregates (id) VALUES (1)", "SELECT none FROM aggregates"])
def test_only_a_database_that_does_not_answer_counts_as_down(api: ApiContext, wrong: str) -> None:
    with api.cells.api.read() as connection, pytest.raises(sa.exc.SQLAlchemyError) as refused:
        connection.execute(sa.text(wrong))
    assert not is_unreachable(refused.value)
    assert not is_unreachable(TypeError())
