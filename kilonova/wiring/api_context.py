"""Assembly of the context in which use cases and workflows run, for every kind of deployment."""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.bus.interface import Bus
from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import Cells
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.password_encryption import PasswordCipher
from kilonova.compute.settings import ComputeSettings
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.db.queries.way_back import WayBackCache
from kilonova.scheduler.resource_request import sum_resources
from kilonova.wiring.process_components import Clients


def create_api_context(
    settings: ComputeSettings,
    cells: Cells,
    bus: Bus,
    clients: Clients,
    notifier: Notifications,
    password_keys: Sequence[str],
    journals: Sequence[str] | None = None,
) -> tuple[ApiContext, AgentDirectory]:
    """Create a process's context, and the cache of the hosts' agents that its conductor must keep up to date.

    journals: the databases whose workflows this process runs; by default all.
    """
    directory = AgentDirectory(lambda: [cell.database for cell in cells], settings.service_down_time)
    api = ApiContext(
        cells=cells,
        bus=bus,
        settings=settings,
        images=clients.images,
        network=clients.network,
        volumes=clients.volumes,
        placement=clients.placement,
        identity=clients.identity,
        accelerators=clients.accelerators,
        baremetal=clients.baremetal,
        shares=clients.shares,
        agent_of=directory.find_agent,
        resources_of=sum_resources,
        passwords=PasswordCipher(password_keys),
        notifications=notifier,
        journals=None if journals is None else tuple(journals),
        way_back=WayBackCache(cells.api),
    )
    return api, directory
