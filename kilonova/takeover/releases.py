"""The releases of Nova that can be imported and exported, recognized by their databases' schema revisions."""

from __future__ import annotations

from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.takeover.problems import TakeoverRefused

API_REVISION: Final = "cdeec0c85668"
_SUPPORTED: Final = "Kilonova supports Nova 29 (2024.1) to 34 (2026.2)"


@dataclass(frozen=True, slots=True)
class Schema:
    """A revision of the cell databases. The service versions are those of the releases that have it."""

    releases: str
    oldest_service_version: int
    newest_service_version: int


CELL_SCHEMAS: Final = {
    "13863f4e1612": Schema("29 or 30", 66, 67),
    "2903cd72dc14": Schema("31, 32 or 33", 68, 72),
    "ab450ba04102": Schema("34", 74, 74),
}
_OLDER: Final = {
    "1acf2c98e646": "28 (2023.2)",
    "960aac0e09ea": "27 (2023.1)",
    "ccb0fa1a2252": "26 (Zed)",
    "16f1fbcab42b": "25 (Yoga)",
    "8f2f1571d55b": "24 (Xena)",
    "b30f573d3377": "25 (Yoga) to 27 (2023.1)",
    "d67eeaabee36": "24 (Xena)",
}


def require_supported(database: str, revision: str | None, *, is_api: bool, has_legacy_version: bool) -> None:
    """Raise TakeoverRefused, which names the release, unless a database has a supported revision.

    has_legacy_version: it has the table in which Nova kept its revision before it used Alembic.
    """
    if revision == API_REVISION if is_api else revision in CELL_SCHEMAS:
        return
    if revision in _OLDER or (revision is None and has_legacy_version):
        found = f"is from Nova {_OLDER.get(revision or '', '23 (Wallaby) or older')}. {_SUPPORTED}: upgrade Nova first"
    elif revision is None:
        found = "has no tables of Nova: check its URL, and that `nova-manage` has synchronized it"
    elif revision == API_REVISION or revision in CELL_SCHEMAS:
        found = "is a cell's, and not the API database" if is_api else "is the API database, and not a cell's"
    else:
        found = f"has the schema revision {revision}, so it is from Nova 35 or newer, or not Nova's. {_SUPPORTED}"
    raise TakeoverRefused(reason=f"The database {database} {found}.")


def require_service_version(revision: str, host: str, version: int) -> None:
    """Raise TakeoverRefused if a service is newer than the supported releases. These may have the same schema."""
    if version > (newest := max(schema.newest_service_version for schema in CELL_SCHEMAS.values())):
        raise TakeoverRefused(
            reason=f"The service on {host} has version {version}, and Nova 34 has {newest}, so it is from Nova 35 or"
            f" newer, although the schema revision is {revision}. {_SUPPORTED}."
        )
