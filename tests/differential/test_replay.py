"""Kilonova gives the results that were recorded from Nova, except for the listed differences."""

import pytest

from tests.differential.clouds import start_kilonova
from tests.differential.known_differences import KNOWN, find_unlisted
from tests.differential.recording import replay
from tests.differential.suites import RESPONSE_SUITES, get_cases

pytestmark = pytest.mark.slow

SAMPLE = ("protocol", "aliases-and-removed", "keys-and-groups")
"""The suites that every change must pass. The others are in the full tier."""
SUITES = [pytest.param(suite, marks=() if suite in SAMPLE else pytest.mark.full) for suite in RESPONSE_SUITES]


@pytest.fixture(scope="module")
def replay_suite(cloud_databases, tmp_path_factory):
    """A function that returns the differences of a suite, which runs only once."""
    differences = {}

    def get_differences(suite):
        if suite not in differences:
            differences[suite] = replay(cloud, get_cases(suite))
        return differences[suite]

    with start_kilonova(tmp_path_factory.mktemp("differential") / "cloud", cloud_databases) as cloud:
        yield get_differences


@pytest.mark.parametrize("suite", SUITES)
def test_no_difference_is_unlisted(replay_suite, suite):
    unlisted = find_unlisted(replay_suite(suite))
    assert not unlisted, f"{len(unlisted)} unlisted differences:\n" + "\n".join(map(str, unlisted[:40]))


@pytest.mark.full
def test_each_listed_difference_still_occurs(replay_suite):
    differences = [found for suite in RESPONSE_SUITES for found in replay_suite(suite)]
    assert [known for known in KNOWN if not any(map(known.matches, differences))] == []
