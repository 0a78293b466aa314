"""The search for leaked resources reads a cloud that changes meanwhile."""

from tests.chaos.all_in_one import HOSTS, one_process
from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies, wait_until_consistent
from tests.support.resources import act, create, wait_for_status
from tests.support.waiting import wait_until


def test_a_resized_server_that_is_deleted_during_the_search_is_a_finding_until_the_next_one(tmp_path, monkeypatch):
    with one_process(tmp_path) as made:
        users = DeploymentUsers(made)
        users.settle_in(HOSTS)
        server = create(users.demo)
        wait_for_status(users.demo, server, "ACTIVE")
        act(users.demo, server, "resize", {"flavorRef": "1"})
        wait_for_status(users.demo, server, "VERIFY_RESIZE")
        wait_until_consistent(users)
        listed = users.servers()
        assert users.demo.status("DELETE", f"/servers/{server}") == 204
        wait_until(lambda: not users.servers())

        with monkeypatch.context() as patch:
            patch.setattr(DeploymentUsers, "servers", lambda _: listed)
            assert find_inconsistencies(users)["migrations"] == {"missing": [server]}
        wait_until_consistent(users)
