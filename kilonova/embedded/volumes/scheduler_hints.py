"""The scheduler hints of a new volume, which choose between the backend's pools."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Caller
from kilonova.embedded.volumes.errors import InvalidInput
from kilonova.embedded.volumes.volumes import HOST, POOLS, VOLUME
from kilonova.http.fields import UUID, AnyOf, Arr, Field, Obj, Raw, nullable
from kilonova.sql.connection import Connection

_VOLUMES = AnyOf(UUID, Arr(UUID, max=100, unique=True))
HINTS = Field(
    "OS-SCH-HNT:scheduler_hints",
    Obj(
        Field("same_host", _VOLUMES),
        Field("different_host", _VOLUMES),
        Field("local_to_instance", nullable(UUID)),  # always met: both pools are equally near to every host
        Field("query", Raw({"type": ["string", "object"]})),  # for a filter that Cinder does not use by default
        open=True,
        null=True,
    ),
)


def select_pool(c: Connection, caller: Caller, hints: dict[str, Any]) -> str:
    """Return the first pool that meets the hints `same_host` and `different_host`.

    Raises VolumeNotFound for a volume that the caller cannot see, or InvalidInput if no pool meets the hints.
    """
    same, different = (_list_pools(c, caller, hints.get(name, [])) for name in ("same_host", "different_host"))
    for pool in POOLS:
        if (not same or pool in same) and pool not in different:
            return pool
    raise InvalidInput(f"None of the {len(POOLS)} pools meets the scheduler hints same_host and different_host.")


def _list_pools(c: Connection, caller: Caller, keys: str | list[str]) -> set[str]:
    return {fetch(c, caller, VOLUME, key)["host"] or HOST for key in ([keys] if isinstance(keys, str) else keys)}
