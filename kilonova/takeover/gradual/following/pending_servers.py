"""Copies the build requests of Nova: its new servers that have no cell yet."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Mapping
from typing import Any, NamedTuple

import msgspec

from kilonova.core import clock, json
from kilonova.core.owners import NOVA
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import BlockDevice, Server, ServerExtra
from kilonova.db.queries import build_requests
from kilonova.db.queries.build_requests import BuildRequest
from kilonova.sql.engine import Database
from kilonova.takeover.formats import versioned_objects
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.gradual.following import api_rows
from kilonova.takeover.importing import server_import
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import CONVERSION_ERRORS
from kilonova.takeover.rows import Row, group_by
from kilonova.takeover.snapshot import Snapshot

LOG = logging.getLogger(__name__)


class Pending(NamedTuple):
    """A converted build request. members: its rows of Nova's `instance_group_member`."""

    request: BuildRequest
    spec: RequestSpec
    members: list[Row]


def list_uuids(nova: Snapshot, api: Database) -> set[str]:
    """Return the servers that have a build request in Nova, or the copy of one."""
    theirs = {
        row["instance_uuid"] for page in nova.iter_pages("build_requests", ("id", "instance_uuid")) for row in page
    }
    return theirs | {row.server.uuid for row in build_requests.list_pending(api, None) if row.server.owner == NOVA}


def read(nova: Snapshot, uuids: list[str]) -> dict[str, Pending]:
    """Return the build requests that Nova has of these servers."""
    rows, pending = nova.read("build_requests", "instance_uuid", uuids), {}
    specs, members = (
        group_by(nova.read(name, "instance_uuid", [row["instance_uuid"] for row in rows]), "instance_uuid")
        for name in ("request_specs", "instance_group_member")
    )
    for row in rows:
        uuid = row["instance_uuid"]
        try:
            pending[uuid] = Pending(*_convert(row, specs.get(uuid, [])), members.get(uuid, []))
        except CONVERSION_ERRORS as error:
            LOG.debug("The build request of server %s cannot be copied: %s", uuid, type(error).__name__)
    return pending


def _convert(row: Row, specs: list[Row]) -> tuple[BuildRequest, RequestSpec]:
    fields = versioned_objects.load(row["instance"])
    devices = (versioned_objects.load(row["block_device_mappings"]) or {}).get("objects", ())
    rows: dict[str, list[Row]] = defaultdict(list, request_specs=specs)
    rows["instance_extra"] = [{"instance_uuid": fields["uuid"], "flavor": json.dump_str({"cur": fields["flavor"]})}]
    rows["block_device_mapping"] = [defaultdict(_none, one, id=key, created_at=None) for key, one in enumerate(devices)]
    for name in ("metadata", "system_metadata"):
        rows[f"instance_{name}"] = [{"key": key, "value": value} for key, value in (fields.get(name) or {}).items()]
    times = {"created_at": row["created_at"] or clock.utcnow(), "updated_at": None, "launched_at": None}
    instance = defaultdict(_none, fields | times | {"id": 0, "deleted": 0, "owner": NOVA})
    converted = server_import.convert(NovaServer(instance, rows, {}, None), "", NeutronCache(None))
    request = BuildRequest(
        Server(**converted.instance),
        ServerExtra(user_data=fields.get("user_data"), trusted_certs=(fields.get("trusted_certs") or {}).get("ids")),
        msgspec.convert(converted.cell_rows["block_device_mapping"], list[BlockDevice]),
        [tag["tag"] for tag in (versioned_objects.load(row["tags"]) or {}).get("objects", ())],
    )
    return request, msgspec.json.decode(converted.api_rows["request_specs"][0]["spec"], type=RequestSpec)


def _none() -> Any:
    return None


def store(
    api: Database, uuids: list[str], pending: Mapping[str, Pending], mappings: Mapping[str, build_requests.Mapping]
) -> None:
    """Add or remove the copies of servers that no cell of Nova has. mappings: Kilonova's, from before Nova was read."""
    waiting = [uuid for uuid in uuids if uuid in mappings and mappings[uuid].cell_uuid is None]
    copies = {
        uuid: row
        for uuid, row in (build_requests.get_many(api, waiting) if waiting else {}).items()
        if row.server.owner
    }
    for uuid in uuids:
        if uuid in pending and uuid not in mappings:
            with api.write() as connection:
                build_requests.insert(connection, [pending[uuid].request], pending[uuid].spec)
                api_rows.replace_members(connection, [uuid], pending[uuid].members, {})
        elif uuid in copies and uuid not in pending:
            with api.write() as connection:
                if build_requests.delete_request(connection, uuid):
                    api_rows.replace(connection, [], [], [uuid])
        elif uuid in copies and copies[uuid].server != pending[uuid].request.server:
            with api.write() as connection:
                build_requests.replace(connection, pending[uuid].request)
