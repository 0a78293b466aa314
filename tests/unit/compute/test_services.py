"""Conditions that block clearing a compute service's forced_down flag, or deleting the service."""

from __future__ import annotations

import pytest

from kilonova.compute import services
from kilonova.compute.api_context import ApiContext
from kilonova.compute.services import EvacuationsPending, ServiceInUse
from kilonova.core import ids
from kilonova.db.cell_schema import migrations
from kilonova.db.queries import cell_mappings
from kilonova.db.queries.hosts import COMPUTE


def migrate(api: ApiContext, kind: str, status: str) -> None:
    """A migration from the host `here`."""
    _, cell = services.get_by_host(api, "here", COMPUTE)
    with cell.database.write() as connection:
        connection.execute(
            migrations.insert(),
            {
                "uuid": ids.new_uuid(),
                "instance_uuid": ids.new_uuid(),
                "migration_type": kind,
                "status": status,
                "source_compute": "here",
            },
        )


def test_a_host_comes_back_only_after_it_cleaned_up_its_evacuations(api: ApiContext) -> None:
    service, cell = services.get_by_host(api, "here", COMPUTE)
    services.set_forced_down(api, service, cell, forced_down=True)
    migrate(api, "evacuation", "done")
    fenced, _ = services.get_by_host(api, "here", COMPUTE)
    with pytest.raises(EvacuationsPending):
        services.update(api, fenced, cell, "disabled", None, False)
    kept, _ = services.get_by_host(api, "here", COMPUTE)
    assert (kept.forced_down, kept.disabled) == (True, False)  # nothing is half done
    services.set_forced_down(api, fenced, cell, forced_down=True)


def test_a_cleaned_up_evacuation_blocks_nothing(api: ApiContext) -> None:
    service, cell = services.get_by_host(api, "here", COMPUTE)
    services.set_forced_down(api, service, cell, forced_down=True)
    migrate(api, "evacuation", "completed")
    fenced, _ = services.get_by_host(api, "here", COMPUTE)
    services.set_forced_down(api, fenced, cell, forced_down=False)
    assert not services.get_by_host(api, "here", COMPUTE)[0].forced_down


def test_a_host_is_not_removed_while_a_server_moves_from_it(api: ApiContext) -> None:
    migrate(api, "migration", "migrating")
    service, cell = services.get_by_host(api, "here", COMPUTE)
    with pytest.raises(ServiceInUse, match="migrations"):
        services.delete(api, service, cell)
    assert services.get_by_host(api, "here", COMPUTE)[0].uuid == service.uuid


def test_a_number_that_services_of_two_cells_have_names_none_of_them(api: ApiContext) -> None:
    cell_mappings.ensure(api.cells.api, ids.new_uuid(), "the same again", "local:///", "cell1")
    api.cells.refresh()
    service, _ = services.get_by_host(api, "here", COMPUTE)
    with pytest.raises(services.ServiceIdAmbiguous, match=r"use its UUID with version 2\.53"):
        services.get_by_id(api, str(service.id))
