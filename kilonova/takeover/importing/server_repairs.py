"""Repairs an existing server's own rows, in Nova's form and in memory, from the other rows of Nova's databases."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Final

from kilonova.core import clock, json, states
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import FlavorSpec, GroupSpec
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.takeover.formats import request_specs, versioned_objects
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.importing.repairs import ServerRepairs
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import CONVERSION_ERRORS
from kilonova.takeover.rows import Row

STUCK_AFTER: Final = timedelta(days=1)
_SIZES: Final = ("vcpus", "memory_mb", "root_gb", "ephemeral_gb")
_CONFIRMED: Final = ("finished", "confirming")


@dataclass(frozen=True)
class Settings:
    """Nova's flavors and server groups, by the ids of their rows."""

    flavors: Mapping[int, FlavorSpec]
    groups: Mapping[int, GroupSpec]

    @classmethod
    def from_tables(cls, tables: Mapping[str, list[Row]]) -> Settings:
        """Read them from the converted tables of the API database."""
        specs: dict[int, dict[str, str]] = {}
        for row in tables["flavor_extra_specs"]:
            specs.setdefault(row["flavor_id"], {})[row["key"]] = row["value"]
        flavors: list[Row] = [row | {"extra_specs": specs.get(row["id"])} for row in tables["flavors"]]
        uuids = {row["id"]: row["uuid"] for row in tables["instance_groups"]}
        return cls(
            {row["id"]: request_specs.flavor_from_nova(row) for row in flavors},
            {
                row["group_id"]: GroupSpec(uuids[row["group_id"]], row["policy"], json.loads(row["rules"]))
                for row in tables["instance_group_policy"]
            },
        )


def complete(server: NovaServer, settings: Settings, notes: ServerRepairs) -> NovaServer:
    """Supply the flavor, the owner and the mapping that a server lacks. It may be deleted."""
    instance, mapping, extra = server.instance, server.get_one("instance_mappings"), server.get_one("instance_extra")
    if not extra.get("flavor") and (flavor := _find_flavor(server, settings)):
        text = json.dump_str({"cur": request_specs.flavor_to_nova(flavor)})
        server = server.with_rows(instance_extra=[extra | {"instance_uuid": server.uuid, "flavor": text}])
        notes.add(repairs.FLAVOR, flavor.name)
    if owner := {name: mapping[name] for name in ("project_id", "user_id") if not instance[name] and mapping.get(name)}:
        instance = instance | owner
        notes.add(repairs.OWNER)
    texts = {name: value for name, value in instance.items() if type(value) is str and "\0" in value}
    if texts:
        instance = instance | {name: value.replace("\0", "\ufffd") for name, value in texts.items()}
        notes.add(repairs.TEXT, ", ".join(texts))
    if not mapping and not server.is_deleted:
        server = server.with_rows(
            instance_mappings=[{"instance_uuid": server.uuid, "created_at": instance["created_at"]}]
        )
    return replace(server, instance=instance)


def _find_flavor(server: NovaServer, settings: Settings) -> FlavorSpec | None:
    """Return the flavor of a server's request spec or of its id, if it has the server's sizes."""
    instance = server.instance
    candidates = [settings.flavors.get(instance["instance_type_id"])]
    try:
        spec = versioned_objects.load(server.get_one("request_specs")["spec"])
        candidates.insert(0, request_specs.flavor_from_nova(spec["flavor"]))
    except CONVERSION_ERRORS:
        pass
    for flavor in filter(None, candidates):
        if all(getattr(flavor, name) == (instance[name] or 0) for name in _SIZES):
            return flavor
    if server.instance["host"] and not server.is_deleted:  # without its extra specs, the guest would change
        return None
    key = instance["instance_type_id"] or 0
    return request_specs.flavor_from_nova(
        {"id": key, "name": "unknown"} | {name: instance[name] or 0 for name in _SIZES}
    )


def repair(server: NovaServer, settings: Settings, hosts: CellHosts, notes: ServerRepairs) -> NovaServer:
    """Repair the host, the state, the migrations and the request spec of an existing server."""
    server = _repair_host(server, hosts, notes)
    is_unreachable = notes.has(repairs.MAPPING) or hosts.is_set_aside(server.instance["host"])
    server = _end_stuck_task(server, is_unreachable, notes)
    return _repair_request_spec(_end_migrations(server, hosts, notes), settings, notes)


def _repair_host(server: NovaServer, hosts: CellHosts, notes: ServerRepairs) -> NovaServer:
    host, name = server.instance["host"], server.instance["node"]
    if not host or host in hosts.unserved:
        return server
    if (node := hosts.find_node(host)) is None:
        notes.add(repairs.NO_HOST, host)
    elif (host, name) != (node["host"], node["hypervisor_hostname"]):
        notes.add(repairs.NODE, f"{name} on {host} becomes {node['hypervisor_hostname']} on {node['host']}")
        return replace(server, instance=server.instance | {"host": node["host"], "node": node["hypervisor_hostname"]})
    return server


def _end_stuck_task(server: NovaServer, is_unreachable: bool, notes: ServerRepairs) -> NovaServer:
    """End a task, a build, or a resize that cannot be confirmed. is_unreachable: no request to Nova could end it."""
    instance, statuses = server.instance, {row["status"] for row in server.rows["migrations"]}
    state, task = instance["vm_state"], instance["task_state"]
    is_stuck = is_unreachable or clock.utcnow() - server.changed_at > STUCK_AFTER
    if state == states.BUILDING:
        state = states.ERROR
    elif state == states.RESIZED and (task or is_unreachable or "finished" not in statuses):
        state = states.STOPPED if instance["power_state"] == states.SHUTDOWN else states.ACTIVE
        is_stuck = is_stuck or (not task and statuses.isdisjoint(UNDER_WAY))
    if not is_stuck or (not task and state == instance["vm_state"]):
        return server
    notes.add(repairs.TASK, f"{task or instance['vm_state']}; its state is {state}")
    return replace(server, instance=instance | {"vm_state": state, "task_state": None})


def _end_migrations(server: NovaServer, hosts: CellHosts, notes: ServerRepairs) -> NovaServer:
    """End the migrations of an idle server. A reconciler would complete some of them, and delete a guest."""
    instance, rows = server.instance, []
    if instance["task_state"] or instance["vm_state"] in (states.RESIZED, states.BUILDING):
        return server
    for row in server.rows["migrations"]:
        status, source = row["status"], row["source_compute"]
        if status in UNDER_WAY:
            status = "confirmed" if status in _CONFIRMED else "error"
        elif status == "done" and (source == instance["host"] or hosts.find_node(source) is None):
            status = "completed"
        if status != row["status"]:
            detail = f"migration {row['uuid'] or row['id']}, which is {row['status']}"
            notes.add(repairs.MIGRATION, detail, seen_in=f"migration {row['uuid'] or '*'}")
        rows.append(row | {"status": status})
    return server.with_rows(migrations=rows)


def _repair_request_spec(server: NovaServer, settings: Settings, notes: ServerRepairs) -> NovaServer:
    stored = server.get_one("request_specs")
    try:
        request_specs.from_nova(versioned_objects.load(stored["spec"]), server.instance, is_bfv=False)
    except CONVERSION_ERRORS:
        notes.add(repairs.REQUEST_SPEC)
        groups = (settings.groups.get(row["group_id"]) for row in server.rows["instance_group_member"])
        row = {"instance_uuid": server.uuid, "created_at": server.instance["created_at"]}
        return server.with_rows(request_specs=[row | {"spec": None, "group": next(filter(None, groups), None)}])
    return server
