"""The metadata API of volumes and snapshots: show, merge, replace, and per-key operations."""

from __future__ import annotations

import hashlib
from collections.abc import Callable

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Resource, get_caller
from kilonova.embedded.volumes.api_conventions import Op, Request, check_entry_limit
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus, KeyNotFound, MetadataChanged
from kilonova.http.fields import Map, wrap
from kilonova.http.operation import Response

Entries = dict[str, str]


def check_changeable(row: Row) -> None:
    """Raise InvalidStatus for a volume whose metadata and image metadata cannot change now."""
    if row["status"] in ("maintenance", "uploading"):
        raise InvalidStatus(
            what="volume", id=row["id"], wanted="neither in maintenance nor uploading", now=row["status"]
        )


def _compute_tag(entries: Entries) -> str:
    return hashlib.md5(json.dumps(sorted(entries.items())), usedforsecurity=False).hexdigest()


@dataclass(frozen=True)
class _Handlers:
    """The handlers for the metadata of one kind of resource."""

    resource: Resource

    def _has_tags(self, req: Request) -> bool:
        return self.resource.name == "volume" and req.flag("tagged")

    def _read(self, req: Request) -> Entries:
        with req.api.database.read() as c:
            entries: Entries = fetch(c, get_caller(req), self.resource, req.path["id"])["metadata"]
        return entries

    def _change(self, req: Request, compute: Callable[[Entries], Entries]) -> Entries:
        with req.api.database.write() as c:
            row = fetch(c, get_caller(req), self.resource, req.path["id"], lock=True)
            expected = req.header("If-Match") if req.op.method == "PUT" and self._has_tags(req) else None
            if expected and not {"*", _compute_tag(row["metadata"])} & {tag.strip(' "') for tag in expected.split(",")}:
                raise MetadataChanged
            new = compute(row["metadata"])
            check_changeable(row)
            self.resource.rows.update(c, row["id"], {"metadata": check_entry_limit(new)})
        return new

    def show(self, req: Request) -> Response:
        entries = self._read(req)
        return Response(
            {"metadata": entries}, headers=(("ETag", _compute_tag(entries)),) if self._has_tags(req) else ()
        )

    def show_one(self, req: Request) -> Row:
        entries, key = self._read(req), req.path["key"]
        if key not in entries:
            raise KeyNotFound(id=key, what=req.path["id"])
        return {"meta": {key: entries[key]}}

    def set_one(self, req: Request) -> Row:
        if list(req.body["meta"]) != [req.path["key"]]:
            raise InvalidInput("The body must hold the key that the path names, and no other.")
        self._change(req, lambda old: old | req.body["meta"])
        return {"meta": req.body["meta"]}

    def drop_one(self, req: Request) -> None:
        def drop(old: Entries) -> Entries:
            if req.path["key"] not in old:
                raise KeyNotFound(id=req.path["key"], what=req.path["id"])
            return {name: value for name, value in old.items() if name != req.path["key"]}

        self._change(req, drop)

    def merge(self, req: Request) -> Row:
        return {"metadata": self._change(req, lambda old: old | req.body["metadata"])}

    def replace(self, req: Request) -> Row:
        return {"metadata": self._change(req, lambda _old: req.body["metadata"])}


def build_metadata_ops(resource: Resource, entries: Map) -> tuple[Op, ...]:
    """Return the API operations for a volume's or snapshot's metadata.

    As in Cinder, only that of volumes has entity tags, and only the requests for snapshots may have unknown members.
    """
    handlers, of_volumes = _Handlers(resource), resource.name == "volume"
    path, rule = f"/{resource.plural}/{{id}}/metadata", f"{resource.plural}:update_metadata"
    whole, one = (wrap(name, entries, open=not of_volumes) for name in ("metadata", "meta"))
    flags, errors = ({"tagged": "3.15"}, (412,)) if of_volumes else ({}, ())
    return (
        Op("GET", path, handlers.show, flags=flags),
        Op("POST", path, handlers.merge, policy=rule, body=whole),
        Op("PUT", path, handlers.replace, policy=rule, body=whole, flags=flags, errors=errors),
        Op("GET", path + "/{key}", handlers.show_one),
        Op("PUT", path + "/{key}", handlers.set_one, policy=rule, body=one, flags=flags, errors=errors),
        Op("DELETE", path + "/{key}", handlers.drop_one, policy=rule),
    )
