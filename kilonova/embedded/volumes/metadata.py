"""The metadata API of volumes and snapshots: show, merge, replace, and per-key operations."""

from __future__ import annotations

from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Resource, get_caller
from kilonova.embedded.volumes.api_conventions import ENTRIES, Op, Request, check_entry_limit
from kilonova.embedded.volumes.errors import InvalidInput, KeyNotFound
from kilonova.http.fields import wrap

Entries = dict[str, str]
_BODY = wrap("metadata", ENTRIES)


def build_metadata_ops(resource: Resource) -> tuple[Op, ...]:
    """Return the API operations for a volume's or snapshot's metadata."""

    def read(req: Request) -> Entries:
        with req.api.database.read() as c:
            entries: Entries = fetch(c, get_caller(req), resource, req.path["id"])["metadata"]
        return entries

    def change(req: Request, updates: Entries, *, whole: bool = False, drop: str | None = None) -> Entries:
        key = req.path["id"]
        with req.api.database.write() as c:
            old = fetch(c, get_caller(req), resource, key, lock=True)["metadata"]
            if drop is not None and drop not in old:
                raise KeyNotFound(id=drop, what=key)
            new = updates if whole else {name: value for name, value in (old | updates).items() if name != drop}
            resource.rows.update(c, key, {"metadata": check_entry_limit(new)})
        return new

    def show_one(req: Request) -> Row:
        entries, key = read(req), req.path["key"]
        if key not in entries:
            raise KeyNotFound(id=key, what=req.path["id"])
        return {"meta": {key: entries[key]}}

    def set_one(req: Request) -> Row:
        if list(req.body["meta"]) != [req.path["key"]]:
            raise InvalidInput("The body must hold the key that the path names, and no other.")
        change(req, req.body["meta"])
        return {"meta": req.body["meta"]}

    def drop_one(req: Request) -> None:
        change(req, {}, drop=req.path["key"])

    def merge(req: Request) -> Row:
        return {"metadata": change(req, req.body["metadata"])}

    def put(req: Request) -> Row:
        return {"metadata": change(req, req.body["metadata"], whole=True)}

    path, rule = f"/{resource.plural}/{{id}}/metadata", f"{resource.plural}:update_metadata"
    return (
        Op("GET", path, lambda req: {"metadata": read(req)}),
        Op("POST", path, merge, policy=rule, body=_BODY),
        Op("PUT", path, put, policy=rule, body=_BODY),
        Op("GET", path + "/{key}", show_one),
        Op("PUT", path + "/{key}", set_one, policy=rule, body=wrap("meta", ENTRIES)),
        Op("DELETE", path + "/{key}", drop_one, policy=rule),
    )
