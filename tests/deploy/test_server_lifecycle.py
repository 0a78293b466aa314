"""Login, server creation and deletion, and scheduler queries with separate processes, databases and a broker."""

from __future__ import annotations

from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies
from tests.support.resources import create, delete, wait_for_status
from tests.support.waiting import wait_until


def test_a_server_is_made_and_deleted_and_leaves_nothing(people: DeploymentUsers) -> None:
    server = create(people.demo)
    shown = wait_for_status(people.demo, server, "ACTIVE")
    assert shown["addresses"]["private"]
    assert find_inconsistencies(people) == {}
    assert people.allocated().keys() == {server}
    delete(people.demo, server)
    assert find_inconsistencies(people) == {}
    assert people.allocated() == {}


def test_a_decision_is_reported_and_a_dry_run_reaches_a_scheduler_in_another_process(people: DeploymentUsers) -> None:
    admin = people.admin
    server = create(people.demo)
    wait_for_status(people.demo, server, "ACTIVE")
    wait_until(lambda: admin.status("GET", f"/decisions/{server}", service="/scheduler") == 200)
    decision = admin.get(f"/decisions/{server}", service="/scheduler")["decision"]
    assert (decision["outcome"], decision["servers"]) == ("placed", [server])
    thought = admin.ok("POST", "/simulate", {"simulate": {"server": server}}, service="/scheduler")["decision"]
    assert thought["outcome"] == "placed"
    assert admin.ok("POST", "/capacity", {"capacity": {"server": server}}, service="/scheduler")["capacity"]["fits"] > 0
    assert wait_until(lambda: admin.get("/requests", service="/scheduler")["requests"])[0]["curl"]
    delete(people.demo, server)
    assert people.allocated() == {}
