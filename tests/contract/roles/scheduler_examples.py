"""Requests to the scheduler, for the table of roles."""

from __future__ import annotations

from kilonova.api.scheduler.versions import VERSIONS
from tests.contract.roles import compute_examples
from tests.contract.roles.examples import Examples, ResourceRecipe

THINGS = {
    "server": ResourceRecipe(
        "/servers",
        {"server": {"name": "<new>", "flavorRef": "42", "imageRef": "<image>", "networks": "none"}},
        "server.id",
        service="/compute/v2.1",
        headers={"OpenStack_API_Version": "compute 2.96"},
        ready=compute_examples.ACTIVE,
    ),
    "decided server": ResourceRecipe(  # the scheduler stores a decision in the background
        "/servers/<server>",
        None,
        "server.id",
        by="admin",
        method="GET",
        service="/compute/v2.1",
        ready=("/scheduler/decisions?server={}", "decisions.0.outcome", "placed"),
    ),
    "image": compute_examples.THINGS["image"],
}
EXAMPLES = Examples(
    "/scheduler",
    THINGS,
    {
        "/decisions/{reference}": "/decisions/<decided server>",
        "/reconcilers/{name}": "/reconcilers/shares",
        "/hosts/{host}": "/hosts/sim-0001",
        "/rebalance-plan": "/rebalance-plan?goal=spread",
        "/servers/{id}": "/servers/<server>",
    },
    {
        "POST /reconcilers/{name}": {"reconcile": {"dry_run": True}},
        "POST /hosts/{host}/batch": {"batch": {"kind": "restore"}},
        "PUT /hosts/{host}/batch": {"batch": {"order": "pause"}},
        "PUT /ha": {"ha": {"paused": False}},
        "PUT /ha/modes": {"mode": {"scope": "host", "name": "sim-0001", "mode": "default"}},
        "PUT /hosts/{host}/recovery": {"recovery": {"order": "cancel"}},
        "POST /rebalance": {"rebalance": {"goal": "spread", "aggregate": "missing"}},
        "PUT /rebalance": {"rebalance": {"order": "pause"}},
        "POST /simulate": {"simulate": {"flavor": "42"}},
        "POST /board": {"board": {"flavors": ["42"], "images": [], "projects": []}},
        "POST /capacity": {"capacity": {"flavor": "42"}},
    },
    {f"{method} /hosts/{{host}}/batch": 404 for method in ("GET", "POST", "PUT")}  # it was never drained
    | {f"{method} /rebalance": 404 for method in ("GET", "POST", "PUT")}  # moves would disturb the other examples
    | {f"{method} /hosts/{{host}}/recovery": 404 for method in ("GET", "PUT")}
    | {"POST /hosts/{host}/recovery": 409},  # it has no fault
    versions=VERSIONS,
)
