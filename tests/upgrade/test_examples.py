"""The example files of each release work unchanged."""

import pytest

from kilonova.clients.auth import SERVICES
from kilonova.conf.load import load
from kilonova.wiring.service_users import ServiceUsers
from tools.released import find_example_configurations, release_names


@pytest.mark.integration
@pytest.mark.parametrize("release", release_names())
def test_all_options_are_read_and_one_user_calls_all_services(release, code_of, caplog):
    files = {path.stem: path for path in find_example_configurations(code_of(release))}
    assert {"kilonova", "agent", "placement"} <= files.keys()
    for name, path in files.items():
        conf = load([path], application="placement" if name == "placement" else "compute")
        if name in ("kilonova", "agent", "libvirt-agent"):
            users = ServiceUsers(conf)
            has_own_group = name == "kilonova" and release not in ("66f92a6", "cd224b9")
            expected = "service_user" if has_own_group else "keystone_authtoken"
            assert {users.find_credentials_group(group) for group in SERVICES} == {expected}
            assert len({users.get_tokens(group) for group in SERVICES}) == 1
    assert caplog.messages == []
