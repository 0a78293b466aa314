"""Keeps secrets and users' data out of a twin. They are removed before anything is written."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from kilonova.compute.servers.shelve import SHELVED_AT, SHELVED_IMAGE
from kilonova.core import json
from kilonova.core.image_properties import KNOWN_PROPERTIES
from kilonova.core.server import OWNER_PROJECT_NAME, STRICT_HARDWARE
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.rows import Row, is_current
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaSource

_EMPTIED: Final[Mapping[str, Mapping[str, Any]]] = {
    "instances": {"metadata": {}} | dict.fromkeys(("display_description", "key_name", "key_data", "locked_reason")),
    "instance_extra": dict.fromkeys(("keypairs", "user_data", "personality", "trusted_certs")),
    "block_device_mapping": {"connection_info": None},
    "instance_actions_events": {"traceback": None, "details": None},
    "instance_faults": {"details": None},
}
_SYSTEM_KEYS: Final = (OWNER_PROJECT_NAME, STRICT_HARDWARE, SHELVED_AT, SHELVED_IMAGE)
_IMAGE_FIELDS: Final = ("base_image_ref", "container_format", "disk_format", "min_disk", "min_ram")
_PROPERTIES: Final = (KNOWN_PROPERTIES | set(_IMAGE_FIELDS)) - {"os_command_line"}
_PROPERTY_FAMILIES: Final = re.compile(r"trait:|hw_numa_(cpus|mem)\.")
_NO_HOST: Final = "No valid host was found."
_OTHER_FAULT: Final = "The text of this fault was not copied from Nova."


class _Narrowed(Snapshot):
    """A database of Nova without key pairs and deleted servers."""

    def read(self, name: str, column: str | None = None, values: Collection[Any] = ()) -> list[Row]:
        return [] if name == "key_pairs" else super().read(name, column, values)

    def iter_pages(self, name: str, columns: Collection[str] = (), after: int = -1) -> Iterator[list[Row]]:
        for page in super().iter_pages(name, columns, after):
            if rows := list(filter(is_current, page)):
                yield rows


def narrow(source: NovaSource) -> NovaSource:
    """Return Nova's databases without key pairs and deleted servers."""
    cells = tuple(replace(cell, database=_Narrowed(**vars(cell.database))) for cell in source.cells)
    return replace(source, api=_Narrowed(**vars(source.api)), cells=cells)


def redact(server: ConvertedServer) -> ConvertedServer:
    """Return a server without secrets, free text of its user, and Manila shares."""
    rows = {name: [{**row, **_EMPTIED.get(name, {})} for row in table] for name, table in server.cell_rows.items()}
    rows["share_mapping"] = []
    for fault in rows["instance_faults"]:  # a message may quote a command line or a connection
        fault["message"] = _NO_HOST if fault["message"].startswith(_NO_HOST[:-1]) else _OTHER_FAULT
    (instance,) = rows["instances"]
    instance["system_metadata"] = {
        key: value
        for key, value in instance["system_metadata"].items()
        if key in _SYSTEM_KEYS or (key.startswith("image_") and _is_known(key.removeprefix("image_")))
    }
    specs = [row | {"spec": _redact_spec(row["spec"])} for row in server.api_rows["request_specs"]]
    return replace(server, cell_rows=rows, api_rows=server.api_rows | {"request_specs": specs}, kept={})


def _redact_spec(text: str) -> str:
    spec = json.loads(text)
    if properties := spec.get("image", {}).get("properties"):
        spec["image"]["properties"] = {name: value for name, value in properties.items() if _is_known(name)}
    return json.dump_str(spec)


def _is_known(name: str) -> bool:
    return name in _PROPERTIES or _PROPERTY_FAMILIES.match(name) is not None
