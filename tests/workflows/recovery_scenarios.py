"""Test helpers that start the evacuation of a host as if it had been fenced. Its agent keeps running."""

from kilonova.compute.ha import recoveries, transitions
from kilonova.core import clock, ids
from kilonova.core.context import preserved, service_context
from kilonova.db.queries import host_recoveries
from kilonova.db.queries.host_recoveries import Event, Recovery
from tests.workflows.live_migration_scenarios import HOST, on_host

REBUILD = {"kilonova:ha": "rebuild"}


def protected_server(cloud):
    on_host(cloud, networks="none", metadata=REBUILD)
    return ""


def recover(cloud, _server=""):
    event = Event(clock.utcnow(), "fencing", "")
    recovery = Recovery(ids.new_uuid(), HOST, event.time, 1, event.status, (event,))
    host_recoveries.insert(cloud.files["cell1"], recovery)
    _evacuate(cloud, recovery)


def repeat(cloud):
    _evacuate(cloud, get_progress(cloud).recovery)
    cloud.run()


def _evacuate(cloud, recovery):
    with preserved(), cloud.files["cell1"].write() as connection:
        transitions.start_evacuation(connection, cloud.api, service_context(), cloud.cell1, recovery, "It is off.")


def get_progress(cloud):
    return recoveries.get_latest(cloud.api, HOST)
