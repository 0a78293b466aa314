"""The search for leaked resources reads a cloud that changes meanwhile."""

from tests.chaos.all_in_one import HOSTS, one_process
from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies, wait_until_consistent
from tests.support.resources import act, create, wait_for_status
from tests.support.waiting import wait_until


def test_a_resized_server_that_is_deleted_during_the_search_is_a_finding_until_the_next_one(tmp_path, monkeypatch):
    with one_process(tmp_path) as made:
        people = DeploymentUsers(made)
        people.settle_in(HOSTS)
        server = create(people.demo)
        wait_for_status(people.demo, server, "ACTIVE")
        act(people.demo, server, "resize", {"flavorRef": "1"})
        wait_for_status(people.demo, server, "VERIFY_RESIZE")
        wait_until_consistent(people)
        listed = people.servers()
        assert people.demo.status("DELETE", f"/servers/{server}") == 204
        wait_until(lambda: not people.servers())

        with monkeypatch.context() as patch:
            patch.setattr(DeploymentUsers, "servers", lambda _: listed)
            assert find_inconsistencies(people)["migrations"] == {"missing": [server]}
        wait_until_consistent(people)
