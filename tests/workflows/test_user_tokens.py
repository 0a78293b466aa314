"""Workflows act as their user where another service needs that, and clean up without the user."""

import pytest
import sqlalchemy as sa

from kilonova.core import ids, json
from kilonova.db import api_schema
from kilonova.embedded.volumes.tables import volumes as volume_rows
from tests.workflows import move_requests
from tests.workflows.cloud import PROJECT, TOKEN
from tests.workflows.invariants import assert_stable, snapshots, volumes
from tests.workflows.scenarios import (
    boot,
    booted,
    change_network,
    create_image,
    fault,
    from_volume,
    rebuild,
    remove,
    run_with_kills,
)
from tests.workflows.stored_passwords import finish, stored
from tests.workflows.workflow_scenarios import server_on_a_volume

pytestmark = pytest.mark.slow(sample=5)


def owners(cloud):
    with cloud.files["volumes"].read() as connection:
        return [row["project_id"] for row in volume_rows.find(connection)]


def test_a_build_creates_volumes_as_its_user_whose_token_is_sealed_and_then_erased(cloud):
    boot(cloud, devices=from_volume())
    (journaled,) = stored(cloud)
    assert TOKEN not in journaled
    assert cloud.api.passwords.open(json.loads(journaled)["sealed_token"]) == TOKEN
    assert finish(cloud).vm_state == "active"
    assert (owners(cloud), stored(cloud)) == ([PROJECT], [])


def test_a_workflow_that_needs_no_token_gets_none(cloud):
    boot(cloud)
    assert ["sealed_token" in text for text in stored(cloud)] == [False]


def test_a_build_whose_token_is_revoked_fails_at_once(cloud):
    (server,) = boot(cloud, devices=from_volume())
    cloud.users.clear()
    assert finish(cloud).vm_state == "error"
    assert "no longer accepts the token" in fault(cloud, server)


@pytest.mark.parametrize("deleted", [False, True])
def test_volumes_are_removed_after_their_user_is_gone(clouds, deleted):
    cloud = clouds(slow_plug=True)
    cloud.hold_events = True
    (server,) = boot(cloud, devices=from_volume(flagged=False))
    cloud.work()
    assert len(volumes(cloud)) == 1
    cloud.users.clear()
    if deleted:
        remove(cloud, server)
    cloud.run()
    assert [one.vm_state for one in assert_stable(cloud).values()] == ([] if deleted else ["error"])
    assert volumes(cloud) == {}


def test_a_request_of_an_earlier_release_has_no_token_and_is_undone(cloud):
    (server,) = boot(cloud, devices=from_volume())
    with cloud.files["api"].write() as connection:
        connection.execute(sa.update(api_schema.workflows).values(params=json.dump_str({"servers": [server]})))
    assert finish(cloud).vm_state == "error"
    assert "Create the server again" in fault(cloud, server)
    assert volumes(cloud) == {}


@pytest.mark.parametrize(("failing", "state", "left"), [(0, "active", 2), (1, "active", 2), (99, "error", 0)])
def test_without_a_key_the_request_creates_the_volumes_and_all_attempts_use_them(clouds, failing, state, left):
    cloud = clouds(password_keys=(), failing_spawns=failing)
    boot(cloud, 2, devices=from_volume())
    created = set(volumes(cloud))
    assert (owners(cloud), ["token" in text for text in stored(cloud)]) == ([PROJECT] * 2, [False])
    cloud.users.clear()
    cloud.run()
    assert {one.vm_state for one in assert_stable(cloud).values()} == {state}
    assert len(volumes(cloud)) == len(created & volumes(cloud).keys()) == left


@pytest.mark.full
def test_without_a_key_a_kill_leaves_no_volume(clouds):
    assert run_with_kills(clouds(password_keys=()), lambda cloud: boot(cloud, devices=from_volume()), stride=2) > 5


@pytest.mark.parametrize("start", [create_image, move_requests.shelve])
@pytest.mark.parametrize("revoked", [False, True])
def test_an_image_is_uploaded_as_its_user_and_removed_without(cloud, start, revoked):
    (server,) = booted(cloud)
    start(cloud, server)
    if revoked:
        cloud.users.clear()
    cloud.run()
    assert [row["status"] for row in snapshots(cloud).values()] == ([] if revoked else ["active"])
    assert not revoked or "no longer accepts the token" in fault(cloud, server)


def test_a_conductor_without_the_key_uploads_as_the_service_user(cloud):
    create_image(cloud, booted(cloud)[0])
    cloud.users.clear()
    cloud.password_keys = (ids.new_key(),)
    cloud.kill(whole=True)
    cloud.run()
    assert [row["status"] for row in snapshots(cloud).values()] == ["active"]


def test_a_volume_that_cannot_be_reimaged_for_its_user_is_attached_again(cloud):
    server = server_on_a_volume(cloud)
    rebuild(cloud, server)
    cloud.users.clear()
    cloud.run()
    assert "no longer accepts the token" in fault(cloud, server)
    assert [status for status, _ in volumes(cloud).values()] == ["in-use"]


def test_a_name_for_designate_is_set_with_the_users_token(cloud, monkeypatch):
    change_network(cloud, dns_domain="example.org.")
    boot(cloud)
    tokens, as_user = [], cloud.network.as_user
    monkeypatch.setattr(cloud.network, "as_user", lambda ctx: tokens.append(ctx.auth_token) or as_user(ctx))
    assert finish(cloud).vm_state == "active"
    assert tokens == [TOKEN]
