"""Login, server creation and deletion, and scheduler queries with separate processes, databases and a broker."""

from __future__ import annotations

from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies
from tests.support.resources import create, delete, wait_for_status
from tests.support.waiting import wait_until


def test_a_server_is_made_and_deleted_and_leaves_nothing(users: DeploymentUsers) -> None:
    server = create(users.demo)
    shown = wait_for_status(users.demo, server, "ACTIVE")
    assert shown["addresses"]["private"]
    assert find_inconsistencies(users) == {}
    assert users.allocated().keys() == {server}
    delete(users.demo, server)
    assert find_inconsistencies(users) == {}
    assert users.allocated() == {}


def test_a_decision_is_reported_and_a_dry_run_reaches_a_scheduler_in_another_process(users: DeploymentUsers) -> None:
    admin = users.admin
    server = create(users.demo)
    wait_for_status(users.demo, server, "ACTIVE")
    wait_until(lambda: admin.status("GET", f"/decisions/{server}", service="/scheduler") == 200)
    decision = admin.get(f"/decisions/{server}", service="/scheduler")["decision"]
    assert (decision["outcome"], decision["servers"]) == ("placed", [server])
    thought = admin.ok("POST", "/simulate", {"simulate": {"server": server}}, service="/scheduler")["decision"]
    assert thought["outcome"] == "placed"
    assert admin.ok("POST", "/capacity", {"capacity": {"server": server}}, service="/scheduler")["capacity"]["fits"] > 0
    assert wait_until(lambda: admin.get("/requests", service="/scheduler")["requests"])[0]["curl"]
    delete(users.demo, server)
    assert users.allocated() == {}
