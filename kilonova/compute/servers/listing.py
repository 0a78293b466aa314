"""Server lists across all cells: parses the API's filters, merges the cells' results and paginates."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from msgspec.structs import replace

from kilonova.cells.cell_databases import CELL0, Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import query_cell
from kilonova.compute.pagination import MarkerNotFound
from kilonova.compute.servers import down_cells
from kilonova.compute.servers.down_cells import CellsDown
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.tags import MAX_TAGS
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.regex import compile_matcher
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, flavors, servers
from kilonova.db.queries.listing import server_lists
from kilonova.db.queries.listing.server_filters import ServerFilter, matches_value
from kilonova.db.queries.listing.server_lists import Order


class FilterInvalid(Invalid):
    """The value of a list filter is malformed."""

    code, message = "filter_invalid", "Invalid filter {name}: {why}"


class SortForbidden(Forbidden):
    """Only administrators may sort by host or node."""

    code, message = "sort_forbidden", "Only an administrator may sort by {key}."


class DeletedForbidden(Forbidden):
    """Only administrators may list deleted servers."""

    code, message = "deleted_forbidden", "Only an administrator may list deleted servers."


@dataclass(frozen=True, slots=True)
class ListRequest:
    """A request for a page of servers.

    filters: values as sent, by name; only filters that the caller may use.
    all_tenants: already authorized by policy.
    status_strict: an unknown status is an error, not an empty list.
    partial: include partial records for servers in unreachable cells.
    """

    filters: Mapping[str, list[str]]
    all_tenants: bool = False
    sort_keys: Sequence[str] = ()
    sort_dirs: Sequence[str] = ()
    limit: int = 1000
    marker: str | None = None
    status_strict: bool = True
    partial: bool = False


# filter name → column, and how its value is matched
_EXACT = {
    "host": "host", "node": "node", "uuid": "uuid", "project_id": "project_id", "tenant_id": "project_id",
    "image": "image_ref", "image_ref": "image_ref", "user_id": "user_id", "vm_state": "vm_state",
    "task_state": "task_state",
}  # fmt: skip
_REGEX = {
    "name": "display_name", "display_name": "display_name", "reservation_id": "reservation_id",
    "availability_zone": "availability_zone", "key_name": "key_name", "hostname": "hostname",
    "kernel_id": "kernel_id", "ramdisk_id": "ramdisk_id", "launch_index": "launch_index", "locked_by": "locked_by",
    "root_device_name": "root_device_name", "access_ip_v4": "access_ip_v4", "access_ip_v6": "access_ip_v6",
    "description": "display_description", "display_description": "display_description",
    "created_at": "created_at", "launched_at": "launched_at", "terminated_at": "terminated_at",
    "power_state": "power_state", "progress": "progress", "auto_disk_config": "auto_disk_config",
    "config_drive": "config_drive",
}  # fmt: skip

_ADDRESSES = {"ip": 4, "ip6": 6}  # filter name → IP version

TRUE_WORDS = frozenset(("1", "t", "true", "on", "y", "yes", ""))
FALSE_WORDS = frozenset(("0", "f", "false", "off", "n", "no"))


def parse_boolean(name: str, text: str) -> bool:
    """Parse a boolean query parameter; an empty value is true. Raises FilterInvalid."""
    word = text.strip().lower()
    if word not in TRUE_WORDS | FALSE_WORDS:
        raise FilterInvalid(name=name, why=f"{text!r} is no truth value.")
    return word in TRUE_WORDS


def parse_time(name: str, text: str) -> datetime:
    """Parse an ISO 8601 query parameter to a naive UTC datetime. Raises FilterInvalid."""
    try:
        return clock.from_iso(text)
    except ValueError:
        raise FilterInvalid(name=name, why=f"{text!r} is no time in ISO 8601 form.") from None


def list_page(api: ApiContext, ctx: Context, query: ListRequest) -> list[FoundServer]:
    """Return one page of servers: partial records, then servers without a cell, then all cells' servers in order.

    Raises CellsDown if a cell is unreachable and `[api] list_records_by_skipping_down_cells` is false.
    """
    server_filter = _parse_filters(api, ctx, query)
    if server_filter is None or query.limit == 0:
        return []
    order = _parse_order(ctx, query)
    results: list[FoundServer] = []
    marker, in_requests = _find_marker(api, query.marker)
    if marker is None or in_requests:
        pending = _list_build_requests(api, ctx, query, server_filter, order, query.marker if in_requests else None)
        results = pending[: query.limit]
    remaining = query.limit - len(results)
    if remaining <= 0:
        return results
    after = None if in_requests else marker
    merged, down = _query_cells(api, server_filter, order, remaining, after)
    seen = {item.server.uuid for item in results}
    results += [item for item in merged if item.server.uuid not in seen][:remaining]
    if not down:
        return results
    if not query.partial:
        if api.settings.list_records_by_skipping_down_cells:
            return results
        raise CellsDown
    project = None if query.all_tenants else ctx.project_id
    return (down_cells.list_partial_servers(api, down, project, query.limit) + results)[: query.limit]


def _needs_host(server_filter: ServerFilter) -> bool:
    """Return whether a filter asks for a value that a server gets only on its first host."""
    return bool(server_filter.addresses) or "root_device_name" in server_filter.regex


def _query_cells(
    api: ApiContext, server_filter: ServerFilter, order: Order, remaining: int, after: Server | None
) -> tuple[list[FoundServer], list[Cell]]:
    """Return the merged servers of the reachable cells, and the list of unreachable cells."""
    cells: dict[str, list[Server]] = {}
    down: list[Cell] = []
    for cell in api.cells.list_all():
        if cell.uuid == CELL0 and _needs_host(server_filter):
            continue
        found = query_cell(
            cell, lambda database: server_lists.list_page(database, server_filter, order, remaining, after)
        )
        if found is None:
            down.append(cell)
        elif found:
            cells[cell.uuid] = found
    by_uuid: dict[str, FoundServer] = {}
    for uuid, cell_servers in cells.items():  # a server that changes its cell is in both for a moment
        by_uuid |= {
            server.uuid: FoundServer(server, uuid)
            for server in cell_servers
            if server.uuid not in by_uuid or server.task_state
        }
    merged = [found.server for found in by_uuid.values()]
    if len(cells) > 1:
        merged = order.sorted(merged)
    return [by_uuid[server.uuid] for server in merged], down


def _find_marker(api: ApiContext, marker: str | None) -> tuple[Server | None, bool]:
    if marker is None:
        return None, False
    mapping = build_requests.get_mapping(api.cells.api, marker)
    if mapping is not None and mapping.cell_uuid is not None:
        server = servers.get(api.cells.database(mapping.cell_uuid), marker, deleted=True)
        if server is not None:
            return server, False
    request = build_requests.get(api.cells.api, marker) if mapping is not None else None
    if request is None:
        raise MarkerNotFound(marker=marker)
    return request.server, True


def _list_build_requests(
    api: ApiContext, ctx: Context, query: ListRequest, server_filter: ServerFilter, order: Order, marker: str | None
) -> list[FoundServer]:
    if _needs_host(server_filter):
        return []
    project = None if query.all_tenants else ctx.project_id
    requests = {request.server.uuid: request for request in build_requests.list_pending(api.cells.api, project)}
    # These servers have no id yet, so their position in the list, which has the newest first, breaks ties.
    numbered = (replace(request.server, id=-index) for index, request in enumerate(requests.values()))
    uuids = [server.uuid for server in order.sorted(numbered)]
    if marker is not None:
        uuids = uuids[uuids.index(marker) + 1 :] if marker in requests else []
    return [
        FoundServer(request.server, None, request)
        for request in (requests[uuid] for uuid in uuids)
        if _matches(request.server, request.tags, server_filter)
    ]


def _matches(server: Server, tags: Sequence[str], server_filter: ServerFilter) -> bool:
    if any(getattr(server, name) not in values for name, values in server_filter.exact.items()):
        return False
    if any(not matches_value(text, name, getattr(server, name)) for name, text in server_filter.regex.items()):
        return False
    if server_filter.deleted or server_filter.locked:
        return False
    if server_filter.changed_since and server.created_at < server_filter.changed_since:
        return False
    if server_filter.changed_before and server.created_at > server_filter.changed_before:
        return False
    server_tags = set(tags)
    return (
        set(server_filter.tags) <= server_tags
        and (not server_filter.tags_any or bool(server_tags & set(server_filter.tags_any)))
        and not (server_filter.not_tags and set(server_filter.not_tags) <= server_tags)
        and not server_tags & set(server_filter.not_tags_any)
    )


def _parse_order(ctx: Context, query: ListRequest) -> Order:
    if not query.sort_keys:
        descending = (query.sort_dirs[0] if query.sort_dirs else "desc") == "desc"
        return Order((("created_at", descending),))
    if len(query.sort_dirs) > len(query.sort_keys):
        raise FilterInvalid(name="sort_dir", why="there are more directions than keys.")
    default = query.sort_dirs[0] if query.sort_dirs else "desc"
    keys: dict[str, bool] = {}
    for index, key in enumerate(query.sort_keys):
        if key in ("host", "node") and not ctx.is_admin:
            raise SortForbidden(key=key)
        direction = query.sort_dirs[index] if index < len(query.sort_dirs) else default
        keys.setdefault("locked_by" if key == "locked" else key, direction == "desc")  # repetitions change nothing
    return Order(tuple(keys.items()))


def _validate_regex(name: str, text: str) -> str:
    if not text:
        raise FilterInvalid(name=name, why="it is empty.")
    compile_matcher(text)  # raises PatternRefused
    return text


def _parse_filters(api: ApiContext, ctx: Context, query: ListRequest) -> ServerFilter | None:
    """Convert a server list's filters to conditions for the cell databases; None if no server can match."""
    filters = query.filters
    tags = _parse_tags(filters, "tags")
    if len(tags) > MAX_TAGS:
        return None
    exact: dict[str, Sequence[Any]] = {}
    regex: dict[str, str] = {}
    for name, values in filters.items():
        if name in _EXACT:
            exact[_EXACT[name]] = [values[-1]]
        elif name in _REGEX and (name, values[-1]) != ("launch_index", ""):  # Nova lets only this pattern be empty
            regex[_REGEX[name]] = _validate_regex(name, values[-1])
    if not query.all_tenants:
        exact["project_id"] = [ctx.project_id]
    since = parse_time("changes-since", filters["changes-since"][-1]) if "changes-since" in filters else None
    before = parse_time("changes-before", filters["changes-before"][-1]) if "changes-before" in filters else None
    if since and before and since > before:
        raise FilterInvalid(name="changes-since", why="it is later than changes-before.")
    deleted = _parse_deleted(filters, since, before)
    if "flavor" in filters:
        flavor = flavors.get(api.cells.api, filters["flavor"][-1])
        if flavor is None:
            return None
        exact["instance_type_id"] = [flavor.id]
    if "status" in filters:
        mapped = _parse_statuses(ctx, query, filters["status"])
        if mapped is None:
            return None
        exact |= mapped[0]
        deleted = True if mapped[1] else deleted
    return ServerFilter(
        exact=exact,
        regex=regex,
        addresses={
            version: _validate_regex(name, filters[name][-1].strip() or filters[name][-1])
            for name, version in _ADDRESSES.items()
            if name in filters
        },
        changed_since=since,
        changed_before=before and before.replace(microsecond=999_999),  # clients see times of servers in seconds
        deleted=deleted,
        soft_deleted=_is_true(filters, "soft_deleted") if "soft_deleted" in filters else deleted is True,
        locked=_parse_locked(filters["locked"][-1]) if "locked" in filters else None,
        tags=tags,
        tags_any=_parse_tags(filters, "tags-any"),
        not_tags=_parse_tags(filters, "not-tags"),
        not_tags_any=_parse_tags(filters, "not-tags-any"),
    )


def _parse_locked(text: str) -> bool:
    if not text.strip():
        raise FilterInvalid(name="locked", why="it is empty.")
    return parse_boolean("locked", text)


def _is_true(filters: Mapping[str, list[str]], name: str) -> bool:
    return name in filters and filters[name][-1].strip().lower() in TRUE_WORDS - {""}


def _parse_deleted(filters: Mapping[str, list[str]], since: datetime | None, before: datetime | None) -> bool | None:
    if "deleted" in filters:
        return _is_true(filters, "deleted")
    return None if since or before else False


def _parse_tags(filters: Mapping[str, list[str]], name: str) -> list[str]:
    """Return the distinct tags in the last value of a filter."""
    return list(dict.fromkeys(filters[name][-1].split(","))) if name in filters else []


def _parse_statuses(ctx: Context, query: ListRequest, names: list[str]) -> tuple[dict[str, Sequence[Any]], bool] | None:
    """Convert statuses to state conditions and a flag for deleted servers; None if no status is known."""
    vm_states: set[str] = set()
    tasks: set[str] | None = set()
    for name in names:
        status_vm_states, only_tasks = states.from_status(name.upper())
        if name.upper() == "DELETED" and not ctx.is_admin:
            raise DeletedForbidden
        vm_states |= set(status_vm_states)
        tasks = None if tasks is None or (status_vm_states and only_tasks is None) else tasks | set(only_tasks or ())
    if not vm_states:
        if query.status_strict:
            raise FilterInvalid(name="status", why=f"{', '.join(names)} is no status of a server.")
        return None
    conditions: dict[str, Sequence[Any]] = {"vm_state": sorted(vm_states)}
    if tasks:
        conditions["task_state"] = sorted(tasks)
    return conditions, vm_states == {states.DELETED}
