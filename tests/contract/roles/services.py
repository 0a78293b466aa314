"""The operations of each service that the role tests call, with their example requests."""

from __future__ import annotations

from kilonova.api.compute.operations import OPS as COMPUTE
from kilonova.api.scheduler.app import OPS as SCHEDULER
from kilonova.embedded.identity.app import OPS as IDENTITY
from kilonova.embedded.images.app import OPS as IMAGE
from kilonova.embedded.network.app import OPS as NETWORK
from kilonova.embedded.volumes import app as volume_app
from kilonova.http.operation import AnyOp
from kilonova.placement.app import OPS as PLACEMENT
from tests.contract.roles import (
    compute_examples,
    identity_examples,
    image_examples,
    network_examples,
    placement_examples,
    scheduler_examples,
    volume_examples,
)
from tests.contract.roles.examples import Examples, format_operation_name

# The volume service has each operation with the project in the path, too.
VOLUME, NOT_SERVED = (
    tuple(op for op in ops if "{_project}" not in op.path) for ops in (volume_app.OPS, volume_app.REFUSED)
)

SERVICES: dict[str, tuple[tuple[AnyOp, ...], Examples]] = {
    "compute": (COMPUTE, compute_examples.EXAMPLES),
    "placement": (PLACEMENT, placement_examples.EXAMPLES),
    "image": (IMAGE, image_examples.EXAMPLES),
    "identity": (IDENTITY, identity_examples.EXAMPLES),
    "network": (NETWORK, network_examples.EXAMPLES),
    "volume": (VOLUME, volume_examples.EXAMPLES),
    "scheduler": (SCHEDULER, scheduler_examples.EXAMPLES),
}
ROWS = {service: {format_operation_name(op): op for op in ops} for service, (ops, _) in SERVICES.items()}
