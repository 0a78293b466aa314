"""Reads what the databases hold, without a yield point and without any process of the cloud."""

import sqlalchemy as sa

from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.hosts import COMPUTE
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.network.tables import PORTS
from kilonova.embedded.volumes.tables import ATTACHMENTS, VOLUMES
from tests.workflows.harness import journal_statements

_PORTS = sa.select(PORTS.c.id, PORTS.c.device_id, PORTS.c.binding_host_id)
_VOLUMES = sa.select(VOLUMES.c.id, VOLUMES.c.status)
_ATTACHMENTS = sa.select(ATTACHMENTS.c.volume_id, ATTACHMENTS.c.instance_uuid, ATTACHMENTS.c.attached_host)
_SERVICES = sa.select(cell_schema.services.c.host, cell_schema.services.c.forced_down).where(
    cell_schema.services.c.binary == COMPUTE
)
_UNFINISHED = (*journal_statements.LIVE, journal_statements.HELD)
_SUBJECTS = {
    name: sa.select(table.c.subject).where(sa.or_(*(table.c.state == state for state in _UNFINISHED)))
    for name, table in (("api", api_schema.workflows), ("cell1", cell_schema.workflows))
}
_BUILD_REQUESTS = sa.select(api_schema.build_requests.c.instance_uuid)


def _read(cloud, name, statement):
    with cloud.files[name].read() as connection:
        return list(connection.execute(statement))


def list_ports(cloud):
    """Return {port: (server, host)}."""
    return {port: (server, host) for port, server, host in _read(cloud, "network", _PORTS)}


def list_volumes(cloud):
    """Return {volume: status}."""
    return {volume: status for volume, status in _read(cloud, "volumes", _VOLUMES) if status != "deleting"}


def list_attachments(cloud):
    """Return (volume, server, host) of each attachment."""
    return {tuple(row) for row in _read(cloud, "volumes", _ATTACHMENTS)}


def list_images(cloud):
    """Return the ids of the images that have data."""
    with cloud.files["images"].read() as connection:
        return {row["id"] for row in IMAGES.find(connection, {}) if row["status"] == "active"}


def list_forced_down(cloud):
    return {host for host, forced_down in _read(cloud, "cell1", _SERVICES) if forced_down}


def list_busy_servers(cloud):
    """Return the servers that have an unfinished workflow, or no cell yet."""
    return {
        row[0] for name, query in (*_SUBJECTS.items(), ("api", _BUILD_REQUESTS)) for row in _read(cloud, name, query)
    }
