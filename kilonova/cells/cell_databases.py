"""The databases of a deployment: the API database and one per cell, opened from the cell registry's URLs."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, Protocol

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import cell_mappings
from kilonova.sql.connection import ChangeListener
from kilonova.sql.engine import Database

API = "api"
CELL0 = "00000000-0000-0000-0000-000000000000"
"""Uuid of cell0, which has the servers that never got a host."""


class Databases(Protocol):
    """Access to the API database, and to each cell's database by the cell's uuid. Implemented by `Cells`."""

    @property
    def api(self) -> Database: ...

    def database(self, name: str) -> Database: ...


class CellUnknown(KilonovaError):
    """The cell is not in the registry."""

    code, message = "cell_unknown", "There is no cell {cell}."


@dataclass(frozen=True, slots=True)
class Cell:
    """One cell of the registry, with its database."""

    uuid: str
    name: str | None
    disabled: bool
    database: Database


class Cells:
    """The cells of the registry, with their databases open."""

    def __init__(
        self,
        api: Database,
        open_database: Callable[[str], Database] = Database,
        read_registry: Callable[[Database], Iterable[Any]] = cell_mappings.list_all,
    ) -> None:
        self.api = api
        self._open, self._read_registry = open_database, read_registry
        self._lock = threading.Lock()
        self._cells: dict[str, Cell] = {}
        self._addresses: dict[str, str] = {}
        self._on_change: ChangeListener | None = None
        self.refresh()

    def refresh(self) -> None:
        """Reload the cell registry. Open databases are reused unless their cell's URL has changed."""
        with self._lock:
            cells = dict(self._cells)
            for row in self._read_registry(self.api):
                old, address = cells.get(row.uuid), row.database_connection
                url_changed = self._addresses.get(row.uuid) != address
                database = old.database if old and not url_changed else self._open(address)
                database.on_change = self._on_change
                cells[row.uuid], self._addresses[row.uuid] = (
                    Cell(row.uuid, row.name, bool(row.disabled), database),
                    address,
                )
            self._cells = cells

    def watch(self, on_change: ChangeListener | None) -> None:
        """Set `Database.on_change` for each cell, also for those that are registered later."""
        with self._lock:
            self._on_change = on_change
            for cell in self._cells.values():
                cell.database.on_change = on_change

    def __iter__(self) -> Iterator[Cell]:
        """Iterate over all cells except cell0."""
        return (cell for uuid, cell in self._cells.items() if uuid != CELL0)

    def list_all(self) -> tuple[Cell, ...]:
        """Return all cells, cell0 first."""
        return tuple(sorted(self._cells.values(), key=lambda cell: cell.uuid != CELL0))

    def cell(self, uuid: str) -> Cell:
        """Return the cell with this UUID, reloading the registry if it is unknown. Raises CellUnknown."""
        if uuid not in self._cells:
            self.refresh()
        if uuid not in self._cells:
            raise CellUnknown(cell=uuid)
        return self._cells[uuid]

    def database(self, name: str) -> Database:
        """Return the API database for `api`, else the database of the cell with this uuid."""
        return self.api if name == API else self.cell(name).database

    def names(self) -> tuple[str, ...]:
        """Return the names of all databases: `api` and the UUIDs of the cells."""
        return (API, *self._cells)

    def close(self) -> None:
        """Close all databases."""
        for cell in self._cells.values():
            cell.database.dispose()
        self.api.dispose()


class _LocalCellRow(NamedTuple):
    uuid: str = "local"
    name: str = "local"
    disabled: bool = False
    database_connection: str = ""


def wrap_local_cell(database: Database) -> Cells:
    """Return one cell's database as `Cells`, for a process without the API database. It must not use `api`."""
    return Cells(database, lambda _url: database, lambda _api: [_LocalCellRow()])
