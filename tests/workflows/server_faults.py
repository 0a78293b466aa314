"""A test helper that reads the fault message of a server."""

from __future__ import annotations

from kilonova.db.queries import servers
from tests.workflows.cloud import Cloud


def fault(cloud: Cloud, uuid: str, cell: str = "cell1") -> str:
    return str(servers.get_faults(cloud.files[cell], [uuid])[uuid].message)
