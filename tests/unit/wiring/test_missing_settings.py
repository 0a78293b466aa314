"""A service that lacks a setting, or whose cell is not registered, says what to do, and starts nothing."""

from __future__ import annotations

from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.cells.cell_databases import Cells
from kilonova.compute.initial_data import bootstrap_cells
from kilonova.conf.load import ConfigError, load
from kilonova.core import ids
from kilonova.db.queries import api_transport_url, cell_mappings
from kilonova.db.schema_sync import prepare_api
from kilonova.sql.engine import Database
from kilonova.wiring import region_connections
from kilonova.wiring.broker import RequiredOptionMissing, open_bus
from kilonova.wiring.region_connections import CellNotMapped, RegionBrokerUnknown, find_own_cell, open_region
from tests.support.config import load_config


def test_a_service_needs_the_address_of_its_broker() -> None:
    with pytest.raises(RequiredOptionMissing, match=r"must set \[DEFAULT\] transport_url for this service"):
        open_bus(load(warn=False))


@pytest.fixture
def conf(tmp_path: Path) -> Any:
    """A configuration for one of two cells, which names a database that neither has."""
    api = Database(f"sqlite:///{tmp_path}/api.db")
    prepare_api(api)
    bootstrap_cells(api, f"sqlite:///{tmp_path}/cell0.db", f"sqlite:///{tmp_path}/cell1.db", "")
    cell_mappings.ensure(api, ids.new_uuid(), "cell2", "", f"sqlite:///{tmp_path}/cell2.db")
    api.dispose()
    return load_config(
        tmp_path, f"[api_database]\nconnection = {api.url}\n[database]\nconnection = sqlite:///{tmp_path}/other.db\n"
    )


def test_a_conductor_of_one_of_several_cells_waits_for_the_region(conf: Any) -> None:
    with pytest.raises(RegionBrokerUnknown, match="none has been started yet"):
        open_region(conf, of_cell=True)


@pytest.mark.parametrize(
    ("error", "publish", "expected"), [(None, True, "new"), (ConfigError, True, "old"), (None, False, "old")]
)
def test_only_a_working_broker_replaces_that_of_the_region(conf, monkeypatch, error, publish, expected):
    monkeypatch.setattr(region_connections, "open_bus", Mock(return_value=Mock(connect=Mock(side_effect=error))))
    monkeypatch.setattr(region_connections, "_assemble", lambda _conf, opened, *_, **__: opened[0].dispose())
    conf.set_override("transport_url", "rabbit://new/")
    with closing(Cells(Database(conf.api_database.connection))) as cells:
        api_transport_url.publish_transport_url(cells.api, "rabbit://old/")
        with suppress(ConfigError):
            open_region(conf, publish=publish)
        assert api_transport_url.get_transport_url(cells.api) == f"rabbit://{expected}/"


def test_a_cell_is_registered_before_its_services_start(conf: Any) -> None:
    cells = Cells(Database(conf.api_database.connection))
    with pytest.raises(CellNotMapped, match=r"other\.db: make it known with `kilonova cell create_cell`"):
        find_own_cell(conf, cells)
    cells.close()
