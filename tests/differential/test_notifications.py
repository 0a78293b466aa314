"""Kilonova sends the notifications that were recorded from Nova, except for the listed differences."""

import pytest

from tests.differential.clouds import NOTIFICATIONS_CONFIG, start_kilonova_with_notifications
from tests.differential.known_differences import find_unlisted
from tests.differential.known_notification_differences import KNOWN_IN_NOTIFICATIONS
from tests.differential.recording import replay
from tests.differential.suites import get_cases

pytestmark = pytest.mark.slow


def test_the_differences_are_those_listed(cloud_databases, tmp_path):
    with start_kilonova_with_notifications(tmp_path / "cloud", cloud_databases) as cloud:
        differences = replay(cloud, get_cases("notifications"))
    unlisted = find_unlisted(differences, KNOWN_IN_NOTIFICATIONS)
    assert not unlisted, f"{len(unlisted)} unlisted differences:\n" + "\n".join(map(str, unlisted[:40]))
    assert [known for known in KNOWN_IN_NOTIFICATIONS if not any(map(known.matches, differences))] == []


@pytest.mark.parametrize(
    ("option", "path"),
    [("notify_on_state_change", "versioned.update(stopped,None)"), ("bdms_in", "versioned.pause.end.block_devices")],
    ids=["missing", "field"],
)
def test_a_difference_planted_with_an_option_is_found(tmp_path, option, path):
    cases = [case for case in get_cases("notifications") if case.label == "notifications: power"]
    config = NOTIFICATIONS_CONFIG.replace(option, f"# {option}")
    with start_kilonova_with_notifications(tmp_path / "cloud", config=config) as cloud:
        assert path in {found.path for found in find_unlisted(replay(cloud, cases), KNOWN_IN_NOTIFICATIONS)}
