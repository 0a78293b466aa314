"""Lists servers over all cells: reads the filters of the API, merges the cells' answers in order, and cuts pages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from kilonova.cells.cells import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import query_cell
from kilonova.compute.markers import MarkerNotFound
from kilonova.compute.servers import down_cells
from kilonova.compute.servers.down_cells import CellsDown
from kilonova.compute.servers.labels import MOST_TAGS
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core import clock, states
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.regex import holds, is_regex
from kilonova.core.server import Server
from kilonova.db.queries import flavors, requests, server_lists, servers
from kilonova.db.queries.server_filters import ServerFilter
from kilonova.db.queries.server_lists import Order


class FilterInvalid(Invalid):
    """The value of a filter has a wrong form."""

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

    filters: values as sent, by name; only filters that the caller may use. all_tenants: after the policy check.
    status_strict: an unknown status is an error, not an empty list. partial: list servers whose cell does not answer
    with the attributes that are known.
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


def boolean(name: str, text: str) -> bool:
    """Read a truth value from a query. An empty text is true. Raises FilterInvalid."""
    word = text.strip().lower()
    if word not in TRUE_WORDS | FALSE_WORDS:
        raise FilterInvalid(name=name, why=f"{text!r} is no truth value.")
    return word in TRUE_WORDS


def moment(name: str, text: str) -> datetime:
    """Read a time in ISO 8601 as a naive datetime in UTC. Raises FilterInvalid."""
    try:
        return clock.from_iso(text)
    except ValueError:
        raise FilterInvalid(name=name, why=f"{text!r} is no time in ISO 8601 form.") from None


def page(api: ApiContext, ctx: Context, asked: ListRequest) -> list[FoundServer]:
    """Return one page: partial servers, then those that have no cell yet, then those of all cells, merged in order.

    Raises CellsDown if a cell does not answer, and `[api] list_records_by_skipping_down_cells` forbids to leave it out.
    """
    wanted = _filter(api, ctx, asked)
    if wanted is None or asked.limit == 0:
        return []
    order = _order(ctx, asked)
    found: list[FoundServer] = []
    marker, in_requests = _marker(api, asked.marker)
    if marker is None or in_requests:
        found = _pending(api, ctx, asked, wanted, asked.marker if in_requests else None)[: asked.limit]
    room = asked.limit - len(found)
    if room <= 0:
        return found
    after = None if in_requests else marker
    merged, down = _from_cells(api, wanted, order, room, after)
    seen = {item.server.uuid for item in found}
    found += [item for item in merged if item.server.uuid not in seen][:room]
    if not down:
        return found
    if not asked.partial:
        if api.settings.list_records_by_skipping_down_cells:
            return found
        raise CellsDown
    project = None if asked.all_tenants else ctx.project_id
    return (down_cells.of_cells(api, down, project, asked.limit) + found)[: asked.limit]


def _from_cells(
    api: ApiContext, wanted: ServerFilter, order: Order, room: int, after: Server | None
) -> tuple[list[FoundServer], list[Cell]]:
    """Servers of the cells that answer, and the cells that do not."""
    cells: dict[str, list[Server]] = {}
    down: list[Cell] = []
    for cell in api.cells.every():
        found = query_cell(cell, lambda database: server_lists.page(database, wanted, order, room, after))
        if found is None:
            down.append(cell)
        elif found:
            cells[cell.uuid] = found
    listed: dict[str, FoundServer] = {}
    for uuid, some in cells.items():  # a server that changes its cell is in both for a moment
        listed |= {one.uuid: FoundServer(one, uuid) for one in some if one.uuid not in listed or one.task_state}
    merged = [found.server for found in listed.values()]
    if len(cells) > 1:
        merged = order.sorted(merged)
    return [listed[server.uuid] for server in merged], down


def _marker(api: ApiContext, marker: str | None) -> tuple[Server | None, bool]:
    if marker is None:
        return None, False
    mapping = requests.mapping(api.cells.api, marker)
    if mapping is not None and mapping.cell_uuid is not None:
        found = servers.get(api.cells.database(mapping.cell_uuid), marker, deleted=True)
        if found is not None:
            return found, False
    request = requests.get(api.cells.api, marker) if mapping is not None else None
    if request is None:
        raise MarkerNotFound(marker=marker)
    return request.server, True


def _pending(
    api: ApiContext, ctx: Context, asked: ListRequest, wanted: ServerFilter, marker: str | None
) -> list[FoundServer]:
    if wanted.addresses:
        return []  # they have none yet
    project = None if asked.all_tenants else ctx.project_id
    found = [
        FoundServer(request.server, None, request)
        for request in requests.pending(api.cells.api, project)
        if _matches(request.server, request.tags, wanted)
    ]
    if marker is not None:
        places = [index for index, item in enumerate(found) if item.server.uuid == marker]
        found = found[places[0] + 1 :] if places else []
    return found


def _matches(server: Server, tags: Sequence[str], wanted: ServerFilter) -> bool:
    if any(getattr(server, name) not in values for name, values in wanted.exact.items()):
        return False
    if any(not holds(text, str(getattr(server, name) or "")) for name, text in wanted.regex.items()):
        return False
    if wanted.deleted or wanted.locked:
        return False
    if wanted.changed_since and server.created_at < wanted.changed_since:
        return False
    if wanted.changed_before and server.created_at > wanted.changed_before:
        return False
    have = set(tags)
    return (
        set(wanted.tags) <= have
        and (not wanted.tags_any or bool(have & set(wanted.tags_any)))
        and not (wanted.not_tags and set(wanted.not_tags) <= have)
        and not have & set(wanted.not_tags_any)
    )


def _order(ctx: Context, asked: ListRequest) -> Order:
    if not asked.sort_keys:
        descending = (asked.sort_dirs[0] if asked.sort_dirs else "desc") == "desc"
        return Order((("created_at", descending),))
    if len(asked.sort_dirs) > len(asked.sort_keys):
        raise FilterInvalid(name="sort_dir", why="there are more directions than keys.")
    default = asked.sort_dirs[0] if asked.sort_dirs else "desc"
    keys: dict[str, bool] = {}
    for index, key in enumerate(asked.sort_keys):
        if key in ("host", "node") and not ctx.is_admin:
            raise SortForbidden(key=key)
        direction = asked.sort_dirs[index] if index < len(asked.sort_dirs) else default
        keys.setdefault("locked_by" if key == "locked" else key, direction == "desc")  # repetitions change nothing
    return Order(tuple(keys.items()))


def _pattern(name: str, text: str) -> str:
    if not text:
        raise FilterInvalid(name=name, why="it is empty.")
    if not is_regex(text):
        raise FilterInvalid(name=name, why=f"{text!r} is no regular expression.")
    return text


def _filter(api: ApiContext, ctx: Context, asked: ListRequest) -> ServerFilter | None:
    """Return the conditions for the cells' databases; None if no server can match."""
    filters = asked.filters
    tags = _tags(filters, "tags")
    if len(tags) > MOST_TAGS:
        return None
    exact: dict[str, Sequence[Any]] = {}
    regex: dict[str, str] = {}
    for name, values in filters.items():
        if name in _EXACT:
            exact[_EXACT[name]] = [values[-1]]
        elif name in _REGEX:
            regex[_REGEX[name]] = _pattern(name, values[-1])
    if not asked.all_tenants:
        exact["project_id"] = [ctx.project_id]
    since = moment("changes-since", filters["changes-since"][-1]) if "changes-since" in filters else None
    before = moment("changes-before", filters["changes-before"][-1]) if "changes-before" in filters else None
    if since and before and since > before:
        raise FilterInvalid(name="changes-since", why="it is later than changes-before.")
    deleted = _deleted(filters, since, before)
    if "flavor" in filters:
        flavor = flavors.get(api.cells.api, filters["flavor"][-1])
        if flavor is None:
            return None
        exact["instance_type_id"] = [flavor.id]
    if "status" in filters:
        mapped = _statuses(ctx, asked, filters["status"])
        if mapped is None:
            return None
        exact |= mapped[0]
        deleted = True if mapped[1] else deleted
    return ServerFilter(
        exact=exact,
        regex=regex,
        addresses={
            version: _pattern(name, filters[name][-1]) for name, version in _ADDRESSES.items() if name in filters
        },
        changed_since=since,
        changed_before=before and before.replace(microsecond=999_999),  # clients see times of servers in seconds
        deleted=deleted,
        soft_deleted=_truthy(filters, "soft_deleted") if "soft_deleted" in filters else deleted is True,
        locked=boolean("locked", filters["locked"][-1]) if "locked" in filters else None,
        tags=tags,
        tags_any=_tags(filters, "tags-any"),
        not_tags=_tags(filters, "not-tags"),
        not_tags_any=_tags(filters, "not-tags-any"),
    )


def _truthy(filters: Mapping[str, list[str]], name: str) -> bool:
    return name in filters and filters[name][-1].strip().lower() in TRUE_WORDS - {""}


def _deleted(filters: Mapping[str, list[str]], since: datetime | None, before: datetime | None) -> bool | None:
    if "deleted" in filters:
        return _truthy(filters, "deleted")
    return None if since or before else False


def _tags(filters: Mapping[str, list[str]], name: str) -> list[str]:
    """Return the tags that a filter names, each once."""
    return list(dict.fromkeys(tag for text in filters.get(name, ()) for tag in text.split(",") if tag))


def _statuses(ctx: Context, asked: ListRequest, names: list[str]) -> tuple[dict[str, Sequence[Any]], bool] | None:
    """Conditions for any of the statuses, and whether deleted servers match. None if no status is known."""
    vm_states: set[str] = set()
    tasks: set[str] | None = set()
    for name in names:
        found, only_tasks = states.states_of(name.upper())
        if name.upper() == "DELETED" and not ctx.is_admin:
            raise DeletedForbidden
        vm_states |= set(found)
        tasks = None if tasks is None or (found and only_tasks is None) else tasks | set(only_tasks or ())
    if not vm_states:
        if asked.status_strict:
            raise FilterInvalid(name="status", why=f"{', '.join(names)} is no status of a server.")
        return None
    conditions: dict[str, Sequence[Any]] = {"vm_state": sorted(vm_states)}
    if tasks:
        conditions["task_state"] = sorted(tasks)
    return conditions, vm_states == {states.DELETED}
