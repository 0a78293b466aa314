"""The check of the service user's roles at the start of a conductor."""

import pytest

from kilonova.http.transport import WsgiTransport
from kilonova.wiring import service_roles
from kilonova.wiring.service_users import ServiceUsers
from tests.support.config import load_config
from tests.support.waiting import advance, wait_until
from tests.unit.http.fake_keystone import CREDENTIALS, token


@pytest.fixture
def check(keystone, tmp_path):
    made = service_roles.RoleCheck(
        ServiceUsers(
            load_config(
                tmp_path, "[service_user]\n" + "".join(f"{name} = {value}\n" for name, value in CREDENTIALS.items())
            ),
            lambda _: WsgiTransport(keystone),
        )
    )
    yield made
    made.stop()


@pytest.mark.parametrize(
    ("held", "missing"), [(("admin", "service"), []), (("member", "service"), ["admin"]), (("admin",), ["service"])]
)
def test_each_missing_role_is_logged_once_with_its_command(keystone, check, caplog, held, missing):
    keystone.tokens["service"] = token("nova", roles=held)
    check.start()
    advance(3 * service_roles.RETRY_SECONDS)
    assert [(record.levelname, record.message.split()[-1]) for record in caplog.records] == [
        ("ERROR", role) for role in missing
    ]
    assert all("[service_user]" in text and "openstack role add --user nova" in text for text in caplog.messages)


@pytest.mark.parametrize(("group", "errors"), [("placement", 0), ("neutron", 1)])
def test_only_the_user_of_placement_may_lack_the_role_service(keystone, tmp_path, caplog, group, errors):
    keystone.tokens["service"] = token("nova", roles=("admin",))
    conf = load_config(tmp_path, f"[{group}]\n" + "".join(f"{name} = {value}\n" for name, value in CREDENTIALS.items()))
    check = service_roles.RoleCheck(ServiceUsers(conf, lambda _: WsgiTransport(keystone)))
    check.start()
    advance(service_roles.RETRY_SECONDS)
    check.stop()
    assert len(caplog.records) == errors


def test_the_check_waits_for_the_identity_service(keystone, check, caplog, monkeypatch):
    outcomes, real = [], check._check
    monkeypatch.setattr(check, "_check", lambda group: outcomes.append(real(group)) or outcomes[-1])
    keystone.broken = True
    check.start()
    wait_until(lambda: outcomes)
    keystone.broken = False
    wait_until(lambda: "lacks the role admin" in caplog.text)
    assert outcomes[0] is False
