"""The parameters and the state of workflow `build`, and functions that several of its steps need."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.bus.guest import Disk
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import Server, normalize_vifs
from kilonova.db.queries import servers
from kilonova.workflows.engine.step import Run

WITH_ACCELERATORS: Final = "build_with_accelerators"
"""The name under which a build with accelerators is journaled, because conductors of release 0.2.0 bind them only then.
"""


class Build(msgspec.Struct, frozen=True, omit_defaults=True):
    """The parameters of the workflow that builds a server.

    selections: the hosts to try, in order; the scheduler has claimed the first.
    group: the uuid of the server group.

    interfaces: the requested networks and ports.
    groups: the names of security groups.
    has_volumes: False if the server has no volumes.

    sealed_password: the guest's administrator password, encrypted.
    password: the same in plain text, only in workflows started by release 0.1.0.

    device_profile, port_profiles, project_id: set only for servers with accelerators. The first is the flavor's device
        profile; the second has those of ports, by port id.
    """

    selections: tuple[Selection, ...]
    interfaces: tuple[dict[str, Any], ...] = ()
    groups: tuple[str, ...] = ()
    sealed_password: str | None = None
    password: str | None = None
    group: str | None = None
    device_profile: str = ""
    port_profiles: dict[str, str] = {}
    project_id: str = ""
    has_volumes: bool = True


class BuildState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of workflow `build`.

    vifs: the server's network interfaces.
    disks: its disks, in the form that the agent receives.
    attachments: ids of its volume attachments.
    arqs: its bound accelerator requests. That of a port has the key `port`.
    """

    vifs: tuple[dict[str, Any], ...] = ()
    disks: tuple[Disk, ...] = ()
    attachments: tuple[str, ...] = ()
    arqs: tuple[dict[str, Any], ...] = ()

    def __post_init__(self) -> None:
        normalize_vifs(self.vifs)


BuildRun = Run[Build, BuildState]


class ServerDeletedDuringBuild(KilonovaError):
    """The server was deleted during its build."""

    status, code, message = 404, "cancelled", "Server {server} is gone."


def get_server(api: ApiContext, run: BuildRun) -> Server:
    server = servers.get(api.cells.database(run.database), run.subject)
    if server is None:
        raise ServerDeletedDuringBuild(server=run.subject)
    return server


def is_repeated(run: BuildRun) -> bool:
    """Return whether this workflow step may have run before, and so may have created resources in other services."""
    return run.epoch > 1 or run.tries > 0
