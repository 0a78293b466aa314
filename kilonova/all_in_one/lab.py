"""Assembly of an all-in-one cloud's lab: test features (fault injection, API call recording, snapshots).

The lab exists only if the cloud listens on loopback, or was started with `--lab`.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from kilonova.agent.service import Agent
from kilonova.compute.api_context import ApiContext
from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.core import lazy_imports
from kilonova.db.queries.hosts import AgentDirectory
from kilonova.embedded.images import app as images
from kilonova.embedded.network import app as network
from kilonova.http.noauth import is_loopback
from kilonova.http.request_log import with_request_log
from kilonova.http.transport import SocketTransport
from kilonova.lab.calls.recorder import Recorder
from kilonova.lab.calls.recording import Recording
from kilonova.lab.faults.api_faults import Operations, add_fault_injection
from kilonova.lab.faults.injector import FaultInjector
from kilonova.lab.lab_context import LabContext
from kilonova.lab.reset_and_snapshot_protocols import CloudControls
from kilonova.placement import app as placement
from kilonova.wiring.embedded import EmbeddedServices
from kilonova.wiring.process_components import WsgiApp, build_on_first_request

if TYPE_CHECKING:
    from kilonova.lab.calls.replay import Replay

with lazy_imports.postpone():
    from kilonova.api.compute import operations
    from kilonova.api.scheduler import app as scheduler
    from kilonova.embedded.identity import app as identity
    from kilonova.embedded.network.load_balancer import app as load_balancer
    from kilonova.embedded.volumes import app as volumes
    from kilonova.lab.app import make_app
    from kilonova.lab.calls import replay


def _list_operations() -> Operations:
    return {
        "compute": operations.OPS,
        "network": network.OPS,
        "volume": volumes.OPS,
        "image": images.OPS,
        "identity": identity.OPS,
        "placement": placement.OPS,
        "scheduler": scheduler.OPS,
        "load-balancer": load_balancer.OPS,
    }


def create_lab(
    settings: AllInOneSettings, api: ApiContext, agent: Agent, directory: AgentDirectory, controls: CloudControls
) -> LabContext | None:
    """Create a cloud's test features (the lab) before it starts; return None if the cloud has no lab."""
    if not (settings.lab or is_loopback(settings.host)):
        return None
    return LabContext(
        FaultInjector(api, agent, directory, _list_operations),
        Recorder(api, settings.base_url),
        controls,
        partial(_create_replay, settings),
    )


def _create_replay(settings: AllInOneSettings, recording: Recording) -> Replay:
    """Create the replayer of a recording of API calls.

    It calls the cloud through its socket, so that injected faults and random seeds apply as for any client.
    """
    authority, secrets = settings.certificate.authority if settings.certificate else None, settings.secrets
    passwords = {"admin": secrets.admin_password, "demo": secrets.demo_password, "alt_demo": secrets.alt_demo_password}
    transport = SocketTransport(cafile=str(authority) if authority else None)
    return replay.Replay(recording, settings.base_url, transport, passwords, timeout=30)


def create_lab_apps(lab: LabContext | None, embedded: EmbeddedServices) -> dict[str, WsgiApp]:
    """Return the WSGI application of the lab (test control API) by URL prefix; empty if the cloud has no lab."""
    if lab is None:
        return {}
    build = partial(make_app, lab, auth_uri=embedded.settings.identity_url, behind=embedded.build_middleware("lab"))
    return {"lab": build_on_first_request(build)}


def instrument_apis(apis: WsgiApp, lab: LabContext | None) -> WsgiApp:
    """Wrap a cloud's APIs with the request log and, if `lab` is given, fault injection and API call recording."""
    if lab is None:
        return with_request_log(apis)
    return with_request_log(add_fault_injection(apis, lab.faults.active), lab.recorder.add)
