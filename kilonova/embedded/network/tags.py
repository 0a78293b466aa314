"""The tags API of network resources (`standard-attr-tag`), open to whoever may change the resource."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors
from kilonova.embedded.network.api_conventions import Op, Request, change_resource
from kilonova.embedded.network.tag_filters import MAX_TAGS
from kilonova.embedded.resource.crud import show
from kilonova.embedded.resource.definition import Resource, get_caller
from kilonova.http.fields import Arr, Field, Obj, Str

_MAX_LENGTH = 255
_TAG = Str(1, _MAX_LENGTH, pattern=r"^[^\x00]*$")  # PostgreSQL cannot search JSON that contains a null character
_TAGS = Obj(Field("tags", Arr(_TAG, max=MAX_TAGS, unique=True), required=True))


def build_ops(resource: Resource, path: str) -> tuple[Op, ...]:
    """Return the tag operations under a resource's URL path."""
    tags_path, tag_path = path + "/tags", path + "/tags/{tag}"
    return (
        Op("GET", tags_path, partial(_list, resource)),
        Op("POST", tags_path, partial(_add, resource), body=_TAGS),
        Op("PUT", tags_path, partial(_replace, resource), body=_TAGS),
        Op("DELETE", tags_path, lambda req: _change(resource, req, lambda tags: set()), ok=204),
        Op("GET", tag_path, partial(_check_exists, resource), ok=204),
        Op("PUT", tag_path, lambda req: _change(resource, req, partial(_add_tags, {req.path["tag"]})), ok=201),
        Op("DELETE", tag_path, lambda req: _change(resource, req, partial(_remove_tag, req.path["tag"])), ok=204),
    )


def _list(resource: Resource, req: Request) -> Row:
    return {"tags": show(get_caller(req), resource, req.path["id"])["tags"] or []}


def _check_exists(resource: Resource, req: Request) -> None:
    if req.path["tag"] not in _list(resource, req)["tags"]:
        raise errors.TagNotFound(tag=req.path["tag"])


def _replace(resource: Resource, req: Request) -> Row:
    _change(resource, req, lambda tags: set(req.body["tags"]))
    return {"tags": sorted(req.body["tags"])}


def _add(resource: Resource, req: Request) -> Row:
    _change(resource, req, partial(_add_tags, set(req.body["tags"])))
    return {"tags": sorted(req.body["tags"])}


def _add_tags(added: set[str], tags: set[str]) -> set[str]:
    if any(len(tag) > _MAX_LENGTH for tag in added) or len(tags | added) > MAX_TAGS:
        raise errors.InvalidInput(reason=f"a resource has at most {MAX_TAGS} tags of at most {_MAX_LENGTH} characters")
    return tags | added


def _remove_tag(tag: str, tags: set[str]) -> set[str]:
    if tag not in tags:
        raise errors.TagNotFound(tag=tag)
    return tags - {tag}


def _change(resource: Resource, req: Request, changed: Callable[[set[str]], set[str]]) -> None:
    """Compute the new tags from the old ones and store them, while the resource is locked."""
    change_resource(req, resource, lambda c, caller, row: {"tags": sorted(changed(set(row["tags"] or ())))})
