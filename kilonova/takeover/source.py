"""Finds and opens the API database and the cell databases of a Nova deployment, for reading only."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import field
from types import SimpleNamespace
from typing import Any, cast

from kilonova.cells.cell_databases import CELL0
from kilonova.cells.cell_urls import find_configured_cell
from kilonova.conf.errors import ConfigError
from kilonova.conf.url_templates import expand_database_url
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.takeover import snapshot
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.rows import Row
from kilonova.takeover.snapshot import Snapshot


@dataclass(frozen=True)
class NovaUrls:
    """Where Nova's databases are.

    cells: URLs by the name or UUID of a cell.
    use_mappings: any other cell is at the URL in `cell_mappings`. In a restored dump, that is production's.
    configured: `[database] connection`, which fills in a template there.
    """

    api: str = field(repr=False)
    cells: Mapping[str, str] = field(default_factory=dict, repr=False)
    use_mappings: bool = False
    configured: str | None = field(default=None, repr=False)

    @classmethod
    def from_conf(cls, conf: Any, cells: Mapping[str, str], *, use_mappings: bool) -> NovaUrls:
        """Take the API database from a nova.conf. Raises TakeoverRefused if it names none."""
        if not conf.api_database.connection:
            raise TakeoverRefused(reason="Nova's file has no [api_database] connection: use the file of a controller.")
        return cls(conf.api_database.connection, cells, use_mappings, conf.database.connection)

    def locate(self, mappings: list[Row]) -> list[str]:
        """Return the URL of each cell. Raises TakeoverRefused unless all are known, and every given one is used."""
        names = [get_cell_name(row) for row in mappings]
        if unknown := sorted(self.cells.keys() - {*names, *(row["uuid"] for row in mappings)}):
            raise TakeoverRefused(reason=f"Nova has no cell {unknown[0]}. It has: {', '.join(names)}.")
        given = [self.cells.get(row["uuid"]) or self.cells.get(get_cell_name(row)) for row in mappings]
        if missing := [name for name, url in zip(names, given, strict=True) if not (url or self.use_mappings)]:
            raise TakeoverRefused(
                reason=f"Name the database of each cell: {' '.join(f'--cell-database {name}=URL' for name in missing)}."
                " Or use the URLs that Nova has stored, with --use-cell-mappings; in a restored dump, these are"
                " production's."
            )
        urls = [
            url or expand_database_url(row["database_connection"] or "", self.configured)
            for row, url in zip(mappings, given, strict=True)
        ]
        first: dict[str, str] = {}
        for name, url in zip(names, urls, strict=True):
            if url in first:
                raise TakeoverRefused(reason=f"The cells {first[url]} and {name} have the same database URL.")
            first[url] = name
        return urls


@dataclass(frozen=True)
class NovaCell:
    """A cell of Nova. mapping: its row in `cell_mappings`. is_configured: `[database] connection` names it."""

    mapping: Row = field(repr=False)
    url: str = field(repr=False)
    database: Snapshot
    is_configured: bool = False

    @property
    def uuid(self) -> str:
        return str(self.mapping["uuid"])

    @property
    def name(self) -> str:
        return get_cell_name(self.mapping)


@dataclass(frozen=True)
class NovaSource:
    """A snapshot of each database of Nova. While Nova runs, the snapshots may differ by what happened between them."""

    api: Snapshot
    cells: tuple[NovaCell, ...]


def get_cell_name(mapping: Row) -> str:
    """Return the name of a cell, or else its UUID."""
    return "cell0" if mapping["uuid"] == CELL0 else str(mapping["name"] or mapping["uuid"])


@contextmanager
def open_source(urls: NovaUrls) -> Iterator[NovaSource]:
    """Open all databases. Raises TakeoverRefused, ConfigError, and the errors of `sql.external_database`."""
    with ExitStack() as stack:
        api = stack.enter_context(snapshot.open_nova(urls.api, is_api=True))
        mappings = api.read("cell_mappings")
        located = urls.locate(mappings)
        own = _find_configured(mappings, located, urls.configured)
        cells = tuple(
            NovaCell(row, url, stack.enter_context(snapshot.open_nova(url, is_api=False)), row is own)
            for row, url in zip(mappings, located, strict=True)
        )
        for cell in cells:
            _require_own_database(api, cell)
        yield NovaSource(api, cells)


def _find_configured(mappings: list[Row], located: list[str], configured: str | None) -> Row | None:
    """Return the cell of `[database] connection`. That is the URL at which it is read, or its stored one."""
    for addresses in (located, [row["database_connection"] for row in mappings]):
        rows = [SimpleNamespace(database_connection=url, row=row) for url, row in zip(addresses, mappings, strict=True)]
        with suppress(KilonovaError, ConfigError):
            if found := find_configured_cell(rows, configured):
                return cast(Row, found.row)
    return None


def _require_own_database(api: Snapshot, cell: NovaCell) -> None:
    """Recognize a cell's database by the services of its hosts, because it does not name its cell."""
    mapped = sorted(row["host"] for row in api.read("host_mappings", "cell_id", [cell.mapping["id"]]))
    if mapped and not cell.database.read("services", "host", mapped):
        raise TakeoverRefused(
            reason=f"{cell.database.name} is not the database of {cell.name}: it has none of that cell's hosts, such as"
            f" {mapped[0]}. Correct the URL, or remove former hosts with `nova-manage cell_v2 delete_host`."
        )
