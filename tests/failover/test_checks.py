"""The checks of a failover run accept a correct history, and each finds its violations. These tests need no cluster."""

import pytest

from tests.failover import checks
from tests.failover.history import Exchange, Fencing, History, Operation, Outage, Placements
from tests.failover.planted_bugs import BUGS

MANY = [f"s{number}" for number in range(checks.QUOTA + 1)]


def created(*servers, at=1):
    return [Operation("create", server, at - 1, "req", "completed", at) for server in servers]


def deleted(server, at):
    return [Operation("delete", server, at, "req", "completed", at + 1)]


def running(groups=None, more=(), on_volumes=(), **hosts):
    servers = sorted({server for found in hosts.values() for server in found})
    return History(
        operations=[*created(*servers), *more],
        servers=[server for server in servers if server not in [one.server for one in more]],
        placements=[Placements(10, hosts)],
        groups=dict.fromkeys(servers, groups),
        on_volumes=list(on_volumes),
    )


def responded(status, *outages):
    return History(exchanges=[Exchange(100, 101, "GET", "/servers", status)], outages=list(outages))


CORRECT = [
    History(operations=created(*MANY[1:]) + deleted("s1", 2) + created("s0", at=3), servers=["s0", *MANY[2:]]),
    History(operations=[Operation("resize", "a", 0, "req", "failed")]),
    running(host1=MANY[: checks.SLOTS + 1], on_volumes=["s0"]),
    running(host1=MANY[: checks.SLOTS + 1], more=deleted("s0", 5)),
    running("anti-affinity", host1=["a"], host2=["b"]),
    running("affinity", host1=["a", "b"], host2=[]),
    History(fencings=[Fencing(0, "host1", 60)]),
    responded(503),
    responded(0, Outage("kill a controller", 90, loses_requests=True, ended=120, work=1)),
]
WRONG = [
    ("operations", History(operations=[Operation("resize", "a", 0, "req")])),
    ("operations", History(operations=created("a"))),
    ("operations", History(operations=created("a") + deleted("a", 2), servers=["a"])),
    ("leftovers", History(leftovers=["a port"])),
    ("quota", History(operations=created(*MANY) + deleted("s0", 2), servers=MANY[1:])),
    ("capacity", running(host1=MANY[: checks.SLOTS + 1], more=deleted("s0", 11))),
    ("groups", running("anti-affinity", host1=["a", "b"])),
    ("groups", running("affinity", host1=["a"], host2=["b"])),
    ("single_guests", running(host1=["a"], host2=["a"])),
    ("fencing", History(fencings=[Fencing(0, "host1", 25)])),
    ("responses", responded(500, Outage("kill a controller", 90, loses_requests=True, work=1))),
    ("responses", responded(0, Outage("kill the primary", 90, work=1))),
    ("responses", responded(0, Outage("kill a controller", 10, loses_requests=True, ended=20, work=1))),
    ("resumption", History(outages=[Outage("kill the primary", 0)])),
    ("resumption", History(unready=["control1-api"])),
]


@pytest.mark.parametrize("history", CORRECT)
def test_a_correct_history_has_no_violation(history):
    assert checks.find_violations(history) == {}


@pytest.mark.parametrize(("check", "history"), WRONG)
def test_a_violation_is_found_by_its_check_alone(check, history):
    assert list(checks.find_violations(history)) == [check]


@pytest.mark.parametrize("check", checks.CHECKS)
def test_each_check_has_a_planted_bug_in_code_that_exists(check):
    bug = BUGS[check.__name__.removeprefix("check_")]
    original, _ = bug.get_original()
    assert callable(original)
