"""Has the host of a build or a move choose the PCI functions of a server's SR-IOV and vDPA ports."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import agent_rpc
from kilonova.compute.servers.network import port_devices
from kilonova.core.errors import Unavailable
from kilonova.core.pci.ports import Profile
from kilonova.core.scheduling.request_spec import Selection
from kilonova.core.server import Server
from kilonova.workflows.engine.step import AnyRun
from kilonova.workflows.steps.disks import HostUnreachable


def choose(
    api: ApiContext,
    run: AnyRun,
    server: Server,
    interfaces: Sequence[Mapping[str, Any]],
    selection: Selection | None,
    alias_requests: str | None,
) -> dict[str, Profile]:
    """Call `port_devices.choose`. Raises NoPortDevice or HostUnreachable, after which the next host is tried."""
    try:
        return port_devices.choose(api, run.ctx, server, interfaces, selection, alias_requests)
    except (agent_rpc.HostUnreachable, Unavailable) as error:
        raise HostUnreachable from error
