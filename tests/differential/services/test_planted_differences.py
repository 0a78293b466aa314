"""A replay finds differences that are planted in the embedded services."""

import pytest

from kilonova.embedded.network import addresses, segments
from kilonova.embedded.network.security_groups import GROUP
from tests.differential.clouds import start_kilonova
from tests.differential.services import recording
from tests.differential.services.client import log_in_as_admin
from tests.differential.services.definition import SERVICE_NAMES, get_service

pytestmark = pytest.mark.slow


@pytest.fixture
def find(tmp_path):
    """A function that replays a case, and returns the paths of its unlisted differences."""

    def replay(name, case):
        service = get_service(name)
        return {
            one.path for one in service.find_unlisted(recording.replay(cloud, log_in_as_admin(cloud), service, case))
        }

    with start_kilonova(tmp_path / "cloud") as cloud:
        yield replay


def test_the_recordings_have_thousands_of_exchanges():
    assert sum(len(case) for name in SERVICE_NAMES for case in recording.load(name).values()) >= 2000


def test_a_missing_refusal_is_found(find, monkeypatch):
    monkeypatch.setattr(segments, "_list_taken", lambda c, wanted: set())
    assert "status" in find("neutron", "networks.segments")


def test_a_missing_side_effect_is_found(find, monkeypatch):
    monkeypatch.setattr(addresses, "is_automatic", lambda subnet: False)
    assert "body.port.fixed_ips" in find("neutron", "ports.slaac")


def test_a_wrong_default_is_found(find, monkeypatch):
    monkeypatch.setitem(GROUP.defaults, "stateful", False)
    assert "body.security_group.stateful" in find("neutron", "security_groups.groups")
