"""SIGKILL of each kind of process during builds and deletes leaves stable servers and no leaked resources."""

from __future__ import annotations

import pytest

from tests.deploy.load import Load
from tests.deploy.users_and_invariants import DeploymentUsers, clear, wait_until_consistent

BUILDS = 50


KINDS = ("api", "placement", "scheduler", "conductor", "agent", "embedded")
ALONE = ("agent", "embedded")
"""Nobody else can do their work."""


@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=() if kind == "conductor" else pytest.mark.full) for kind in KINDS]
)
@pytest.mark.parametrize("people", ["postgresql"], indirect=True)
def test_a_killed_process_leaves_no_server_in_a_transient_state(people: DeploymentUsers, kind: str) -> None:
    victim = people.made.first(kind)
    load = Load(people, BUILDS)
    load.start()
    load.reaches(BUILDS // 2)
    victim.kill()
    if kind in ALONE:
        victim.start()
    load.end()
    wait_until_consistent(people)
    if kind not in ALONE:
        victim.start()
    victim.says("ready: ")
    clear(people)


@pytest.mark.full
@pytest.mark.parametrize("people", ["mariadb"], indirect=True)
def test_successive_kills_leave_no_server_in_a_transient_state(people: DeploymentUsers) -> None:
    load = Load(people, BUILDS)
    load.start()
    for number, kind in enumerate(KINDS, 1):
        load.reaches(BUILDS * number // (len(KINDS) + 1))
        people.made.first(kind).kill()
        people.made.first(kind).start()
    load.end()
    wait_until_consistent(people)
    for kind in KINDS:
        people.made.first(kind).says("ready: ")
    clear(people)
