"""Saves and restores the state of a test cloud, so one prepared server serves hundreds of faults.

All databases are copied, including those of the agent and the hypervisors. A killed process leaves no other state, so
restoring a checkpoint is equivalent to a kill at the moment it was saved.
"""

from __future__ import annotations

import copy
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from tests.workflows.cloud import Cloud
from tests.workflows.faulty_services import SlowNetwork
from tests.workflows.harness import Change, Faults

_OWN_FILES: Final = ("guests", "agent")


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The saved state of a test cloud.

    databases: in-memory copies, by name. agent: whether the agent was running. The other fields are copies of
    attributes of `Cloud`.
    """

    databases: Mapping[str, sqlite3.Connection]
    agent: bool
    accelerators: Mapping[str, Any]
    shares: Mapping[str, Any]
    plugged: frozenset[str]
    own_volumes: frozenset[str]
    failing_spawns: int
    image_files: Mapping[Path, bytes]


def save(cloud: Cloud) -> Checkpoint:
    """Copy the state of a cloud. No transaction may be open."""
    return Checkpoint(
        {name: _copied(cloud, name) for name in (*cloud.files, *_OWN_FILES)},
        cloud.process.agent is not None,
        copy.deepcopy(vars(cloud.cyborg)),
        copy.deepcopy(vars(cloud.manila)),
        frozenset(cloud.network.plugged) if isinstance(cloud.network, SlowNetwork) else frozenset(),
        cloud.own_volumes,
        cloud.failing_spawns,
        {path: path.read_bytes() for path in (cloud.folder / "pictures").iterdir()},
    )


def restore(cloud: Cloud, saved: Checkpoint, change: Change | None = None) -> None:
    """Kill the cloud's process, restore a checkpoint, restart the process and run pending workflows to the end.

    change: a modification to apply to the steps of all workflows.
    """
    cloud.stop_agent()
    for name, source in saved.databases.items():
        with _connection(cloud, name) as target:
            source.backup(target)
    for path in saved.image_files.keys() ^ set((cloud.folder / "pictures").iterdir()):
        if path in saved.image_files:
            path.write_bytes(saved.image_files[path])
        else:
            path.unlink()
    vars(cloud.cyborg).update(copy.deepcopy(dict(saved.accelerators)))
    vars(cloud.manila).update(copy.deepcopy(dict(saved.shares)))
    if isinstance(cloud.network, SlowNetwork):
        cloud.network.plugged = set(saved.plugged)
    cloud.own_volumes, cloud.failing_spawns = saved.own_volumes, saved.failing_spawns
    cloud.away, cloud.faults, cloud.change = set(), Faults(), change
    cloud.placement_app.service.api.snapshots._view = None  # what Placement has in memory of its database
    cloud.kill(whole=True)
    if saved.agent:
        cloud.start_agent()
    cloud.run()


def _copied(cloud: Cloud, name: str) -> sqlite3.Connection:
    memory = sqlite3.connect(":memory:", check_same_thread=False)
    with _connection(cloud, name) as source:
        source.backup(memory)
    return memory


@contextmanager
def _connection(cloud: Cloud, name: str) -> Iterator[sqlite3.Connection]:
    """Yield a SQLite connection to a database, pooled if possible: opening one costs more than the copy."""
    if name in _OWN_FILES:
        with closing(sqlite3.connect(cloud.folder / f"{name}.db")) as connection:
            yield connection
    else:
        with closing(cloud.files[name]._writer.raw_connection()) as lent:
            yield lent.driver_connection
