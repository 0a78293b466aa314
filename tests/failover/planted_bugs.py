"""Bugs for `--plant`, which show that each check can fail.

python -m tests.failover.planted_bugs NAME,NAME api …      runs a service with these bugs
"""

import sys
from unittest.mock import Mock, patch

from kilonova.agent import inventory
from kilonova.bus.node_failover import Nodes
from kilonova.clients.network import HttpNetwork
from kilonova.cmd.main import script
from kilonova.compute import quotas
from kilonova.compute.servers import create, shelve
from kilonova.conductor.ha.attempt import Attempt
from kilonova.core import clock
from kilonova.http import database_unavailable

_build_inventory = inventory._build_inventory


def _overstate(total, *rest):
    return _build_inventory(3 * total, *rest)


def _trust_silence(attempt):
    attempt.checked_at = clock.monotonic()


BUGS = {
    # A shelve is accepted and forgotten.
    "operations": patch.object(shelve, "start_action", Mock()),
    # A deleted server keeps its port.
    "leftovers": patch.object(HttpNetwork, "delete_port", Mock()),
    "quota": patch.object(quotas, "_count_fitting", lambda _limits, _used, _each, _least, most, _error: most),
    "capacity": patch.object(inventory, "_build_inventory", _overstate),
    "groups": patch.object(create, "resolve_group_hint", Mock(return_value=None)),
    # A host is evacuated without fencing. It needs `--fault recovery`.
    "single_guests": patch.object(Attempt, "_fence", Mock()),
    # A silent host is not checked. It needs `--fault agent`.
    "fencing": patch.object(Attempt, "_require_no_response", _trust_silence),
    # An outage of the database is an internal error. It needs a fault of a database cluster.
    "responses": patch.object(database_unavailable, "to_try_again", Mock(return_value=None)),
    # A process never leaves its broker. It needs `--fault node` on a RabbitMQ cluster.
    "resumption": patch.object(Nodes, "leave", Mock()),
}
"""A bug for each check, by the check's name."""

if __name__ == "__main__":
    for name in sys.argv.pop(1).split(","):
        BUGS[name].start()
    script()
