"""The administrator's password of a new server reaches its guest, and is stored encrypted on the way."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import sqlalchemy as sa

from kilonova.compute.servers.password_encryption import PasswordsUnsupported
from kilonova.core import ids, json
from kilonova.db import api_schema
from tests.workflows.cloud import KEY, Cloud
from tests.workflows.scenarios import boot, fault
from tests.workflows.stored_passwords import finish, stored

pytestmark = pytest.mark.slow(sample=2)
PASSWORD = "opensesame"


def test_a_guest_gets_the_password_that_the_user_gave(cloud: Cloud) -> None:
    boot(cloud, admin_password=PASSWORD)
    assert [PASSWORD in text for text in stored(cloud)] == [False]
    assert finish(cloud).vm_state == "active"
    assert cloud.passwords == [PASSWORD]


@pytest.mark.parametrize(("keys", "state"), [((ids.new_key(), KEY), "active"), ((ids.new_key(),), "error")])
def test_a_server_outlives_a_change_of_keys_while_the_old_one_is_known(
    cloud: Cloud, keys: tuple[str, ...], state: str
) -> None:
    boot(cloud, admin_password=PASSWORD)
    cloud.password_keys = keys
    cloud.kill(whole=True)
    server = finish(cloud)
    assert server.vm_state == state
    assert cloud.passwords == ([PASSWORD] if state == "active" else [])
    if state == "error":
        assert "password_keys" in fault(cloud, server.uuid)


def test_a_request_of_release_0_1_0_with_a_plain_password_is_finished_and_encrypted(
    clouds: Callable[..., Cloud],
) -> None:
    cloud = clouds(slow_plug=True)
    (uuid,) = boot(cloud)
    with cloud.files["api"].write() as connection:
        params = json.dump_str({"servers": [uuid], "password": PASSWORD})
        connection.execute(sa.update(api_schema.workflows).values(params=params))
    cloud.hold_events = True
    cloud.work()  # until the guest waits for its network
    assert [PASSWORD in text for text in stored(cloud)] == [False]
    cloud.hold_events = False
    assert finish(cloud).vm_state == "active"
    assert cloud.passwords == [PASSWORD]


def test_without_a_key_there_are_no_passwords(clouds: Callable[..., Cloud]) -> None:
    cloud = clouds(password_keys=())
    with pytest.raises(PasswordsUnsupported, match="password_keys is not set"):
        boot(cloud, admin_password=PASSWORD)
    boot(cloud)
    assert finish(cloud).vm_state == "active"
    assert cloud.passwords == [None]
