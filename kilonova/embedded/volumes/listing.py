"""Cinder's lists: filters, sort order and pages.

A list's filters depend on the caller. Administrators may filter by any column, and get an empty list for another name.
Other users have the filters of Cinder's default `resource_filters.json`.
"""

from __future__ import annotations

import ast
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import Any
from urllib.parse import parse_qsl, urlencode

import sqlalchemy as sa

from kilonova.core import clock, json
from kilonova.embedded.database_access import BadFilter, MarkerNotFound, Row
from kilonova.embedded.list_queries import EVERYTHING, Conditions, Term, condition, match_columns
from kilonova.embedded.resource import lists
from kilonova.embedded.resource.definition import Caller, Conventions, Page, Resource, Search
from kilonova.embedded.volumes.api_conventions import MAX_ENTRIES, Request, parse_body, parse_flag, parse_query_flag
from kilonova.embedded.volumes.errors import InvalidInput
from kilonova.http.fields import Query
from kilonova.sql.json_search import object_contains_all
from kilonova.sql.paging import Keys

Filter = Callable[[Sequence[str]], Conditions]

NOTHING = condition("test", sa.false())
LIST: dict[str, Any] = {
    "query": Query(open=True),
    "faults": {MarkerNotFound: 404},
    "flags": {"strict_flags": "3.2", "snapshot_metadata": "3.22", "snapshot_names": "3.30", "strict_names": "3.31",
              "with_count": "3.45", "type_filters": "3.52"},
}  # fmt: skip
"""Query and flags of the operations that list resources."""
PAGING = frozenset(("limit", "marker", "offset", "sort", "sort_key", "sort_dir"))
_OF_USERS = {
    "volume": ("name", "status", "metadata", "bootable", "migration_status", "availability_zone", "group_id", "size",
               "created_at", "updated_at", "consumes_quota"),
    "snapshot": ("name", "status", "volume_id", "metadata", "availability_zone", "consumes_quota"),
    "attachment": ("volume_id", "status", "instance_id", "attach_status"),
    "volume_type": ("is_public", "extra_specs"),
}  # fmt: skip
_NOT_BEFORE_STRICT_NAMES = {
    "volume": ("group_id", "created_at", "updated_at", "consumes_quota"),
    "snapshot": ("availability_zone", "consumes_quota"),
}
_DISPLAYED = {"display_name": "name", "display_description": "description"}
_COLUMNS: Mapping[str, Mapping[str, str | None]] = {
    "volume": _DISPLAYED | {"description": None, "volume_type_id": "type_id"},
    "snapshot": _DISPLAYED | {"description": None, "size": None, "volume_size": "size"},
    "attachment": {"attach_status": "status", "instance_id": "instance_uuid", "attach_time": "attached_at"},
    "volume_type": {},
}
"""Cinder's names of columns, where they are not those of the tables; None for a name that Cinder lacks."""
_COMPARISONS = {"gt": operator.gt, "gte": operator.ge, "eq": operator.eq, "neq": operator.ne, "lt": operator.lt,
                "lte": operator.le}  # fmt: skip
_MAX_LITERAL = 16384
_MAX_PATTERN_BYTES = 49_998  # SQLite refuses a LIKE pattern of more than 50,000, with its two wildcards
_UNSTORABLE = re.compile(r"[\x00\ud800-\udfff]")  # the escapes of a literal can produce these


def lists_all_projects(req: Request, caller: Caller) -> bool:
    """Return whether an administrator asks for the resources of all projects. Raises InvalidInput."""
    return caller.privileged and parse_query_flag(req, "all_tenants")


def build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for a list request. Raises InvalidInput or BadFilter."""
    counted = req.flag("with_count") and parse_query_flag(req, "with_count")
    names = req.query.keys() - PAGING - {"all_tenants", *(("with_count",) if req.flag("with_count") else ())}
    if resource.name == "snapshot" and not req.flag("snapshot_metadata"):
        names -= {"metadata"}
    if caller.privileged and not lists_all_projects(req, caller):
        names -= {"project_id"}
    if not req.flag("strict_names"):
        names -= set(_NOT_BEFORE_STRICT_NAMES.get(resource.name, ()))
    conditions = parse_filters(req, caller, resource, names, strict=req.flag("strict_names"))
    return Search(
        conditions, everywhere=lists_all_projects(req, caller), counted=counted, **parse_paging(req, resource)
    )


def parse_filters(req: Request, caller: Caller, resource: Resource, names: set[str], *, strict: bool) -> Conditions:
    """Return the conditions of the query's parameters `names`.

    strict: raise InvalidInput for a filter that the caller may not use, and do not ignore it.
    """
    refused = set() if caller.privileged else names - set(_OF_USERS[resource.name])
    if refused and strict:
        raise InvalidInput(f"Invalid filters {','.join(sorted(refused))} are found in query options.")
    conditions = EVERYTHING
    for name in sorted(names - refused):
        if (parsed := _parse_filter(req, resource, name)) is NOTHING:
            return NOTHING
        conditions &= parsed
    return conditions


def _parse_filter(req: Request, resource: Resource, name: str) -> Conditions:
    text = lists.get_query_value(req, name)
    if name in resource.filters:
        return resource.filters[name]([text])
    if name.endswith("~") and (column := _find_column(resource, _get_displayed(name[:-1]))) is not None:
        is_text = isinstance(column.type, sa.String) and len(text.encode()) <= _MAX_PATTERN_BYTES
        return Conditions((_contains(column),), {f"like_{column.name}": text}) if is_text else NOTHING
    if (column := _find_column(resource, name)) is None:
        return NOTHING
    if isinstance(column.type, sa.Boolean):
        value = parse_flag(name, text) if req.flag("strict_flags") else text not in ("", "False", "false", "FALSE")
        return match_columns({column.name: value}, name)
    choices = _parse_literal(text) if resource.name == "volume" and column.name != "name" else None
    texts = [str(choice) for choice in choices[:MAX_ENTRIES]] if isinstance(choices, list | tuple) else [text]
    texts = [text for text in texts if not _UNSTORABLE.search(text)]
    return match_columns(resource.rows.parse_filters({column.name: texts}), name) if texts else NOTHING


def _get_displayed(name: str) -> str:
    return next((displayed for displayed, plain in _DISPLAYED.items() if plain == name), name)


def _find_column(resource: Resource, name: str) -> sa.Column[Any] | None:
    column = resource.rows.table.c.get(_COLUMNS[resource.name].get(name, name) or "")
    return None if column is None or isinstance(column.type, sa.JSON) else column


@lru_cache
def _contains(column: sa.Column[Any]) -> Term:
    return Term("test", column.contains(sa.bindparam(f"like_{column.name}", type_=sa.String)))


def _parse_literal(text: str) -> Any:
    """Return the value of a Python literal, as which Cinder reads filters; None if the text is none."""
    if len(text) > _MAX_LITERAL or not text.lstrip().startswith(("{", "[", "(")):
        return None
    try:
        value = ast.literal_eval(text)
        repr(value)  # a hexadecimal number can have too many digits to become text
    except (ValueError, TypeError, SyntaxError, MemoryError, OverflowError, RecursionError):
        return None
    return value


def parse_entries(text: str) -> dict[str, str] | None:
    """Return the entries of a filter such as `{'key': 'value'}`; None if no map can have them."""
    entries = _parse_literal(text)
    if not isinstance(entries, dict) or len(entries) > MAX_ENTRIES:
        return None
    texts = {key: value for key, value in entries.items() if isinstance(key, str) and isinstance(value, str)}
    return texts if len(texts) == len(entries) and not _UNSTORABLE.search("".join((*texts, *texts.values()))) else None


def match_entries(column: sa.Column[Any], entries: Mapping[str, str] | None) -> Conditions:
    """Return the conditions that a column with a map has all of the entries."""
    if not entries:
        return NOTHING if entries is None else EVERYTHING
    return Conditions((_has_entries(column),), {f"{column.name}_entries": json.dump_str(entries)})


def build_entries_filter(column: sa.Column[Any]) -> Filter:
    """Return the filter of a column with a map."""
    return lambda texts: match_entries(column, parse_entries(texts[-1]))


@lru_cache
def _has_entries(column: sa.Column[Any]) -> Term:
    return Term("test", object_contains_all(column, sa.bindparam(f"{column.name}_entries", type_=sa.String)))


def build_time_filter(column: sa.Column[Any]) -> Filter:
    """Return the filter of a time, such as `gt:2026-01-01T00:00:00,lt:2027-01-01T00:00:00`.

    As in Cinder, a row matches if any of the comparisons holds.
    """

    def parse(texts: Sequence[str]) -> Conditions:
        try:
            times = {
                word: clock.from_iso(time) for word, _, time in (part.partition(":") for part in texts[-1].split(","))
            }
            return Conditions(
                (_compare_times(column, frozenset(times)),), {f"{column.name}_{w}": t for w, t in times.items()}
            )
        except (KeyError, ValueError, OverflowError):
            raise BadFilter(name=column.name, value=texts[-1]) from None

    return parse


@lru_cache
def _compare_times(column: sa.Column[Any], words: frozenset[str]) -> Term:
    tests = (_COMPARISONS[word](column, sa.bindparam(f"{column.name}_{word}", type_=column.type)) for word in words)
    return Term("test", sa.or_(*tests))


def filter_by_quota_use(texts: Sequence[str]) -> Conditions:
    """Parse the filter `consumes_quota`, which is true of all volumes and snapshots."""
    return EVERYTHING if parse_flag("consumes_quota", texts[-1]) else NOTHING


def parse_paging(req: Request, resource: Resource) -> dict[str, Any]:
    """Parse a list request's sort and pagination parameters into `Search` arguments. Raises InvalidInput."""
    return {
        "order": _parse_order(req, resource),
        "size": _parse_limit(req),
        "skip": _parse_count(req, "offset", 0),
        "marker": lists.get_query_value(req, "marker") if "marker" in req.query else None,
    }


def _parse_limit(req: Request) -> int:
    return min(_parse_count(req, "limit", lists.MAX_PAGE), lists.MAX_PAGE)


def _parse_count(req: Request, name: str, default: int) -> int:
    count = lists.parse_query_int(req, name, InvalidInput)
    if count is None and name in req.query:
        raise InvalidInput(f"{name} must be a whole number.")
    return default if count is None else count


def _parse_order(req: Request, resource: Resource) -> Keys:
    if "sort" not in req.query:
        pairs = [(lists.get_query_value(req, "sort_key", "created_at"), lists.get_query_value(req, "sort_dir", "desc"))]
    elif req.query.keys() & {"sort_key", "sort_dir"}:
        raise InvalidInput("The parameter sort cannot be combined with sort_key or sort_dir.")
    else:
        parts = (part.partition(":") for part in lists.get_query_value(req, "sort").split(","))
        pairs = [(key, direction or "desc") for key, _, direction in parts]
    order = []
    for key, direction in ((key.strip(), direction.strip()) for key, direction in pairs):
        column = _find_column(resource, key)
        too_early = (resource.name, key) == ("snapshot", "name") and not req.flag("snapshot_names")
        if column is None or too_early or direction not in ("asc", "desc"):
            raise InvalidInput(f"Lists cannot be sorted by {key}:{direction}.")
        order.append((column.name, direction == "desc"))
    return order


def render_page(req: Request, resource: Resource, documents: list[Row], page: Page) -> Row:
    """Return the response body for a list page. As in Cinder, each full page has a link, and attachments have none."""
    body: Row = {resource.plural: documents} | ({} if page.count is None else {"count": page.count})
    if documents and (page.count or len(documents)) >= _parse_limit(req) and resource.name != "attachment":
        query = dict(parse_qsl(req.environ.get("QUERY_STRING", ""), keep_blank_values=True))
        query.pop("marker", None)
        link = {"rel": "next", "href": f"{req.url}?{urlencode(query | {'marker': page.rows[-1]['id']})}"}
        body["volume_type_links" if resource.name == "volume_type" else f"{resource.plural}_links"] = [link]
    return body


CONVENTIONS = Conventions(parse_body, build_search, render_page)
