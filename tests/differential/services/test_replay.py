"""The embedded services give the responses that were recorded from the real ones, except for the listed differences."""

from functools import cache

import pytest

from tests.differential.clouds import start_kilonova
from tests.differential.services import recording
from tests.differential.services.client import log_in_as_admin
from tests.differential.services.definition import SERVICE_NAMES, get_service
from tests.support.manual import list_row_titles

pytestmark = pytest.mark.slow
CASES = [(name, case) for name in SERVICE_NAMES for case in get_service(name).cases]


@pytest.fixture(scope="module")
def replay(cloud_databases, tmp_path_factory):
    """A function that returns the differences of a case, which runs only once."""
    with start_kilonova(tmp_path_factory.mktemp("services") / "cloud", cloud_databases) as cloud:
        yield cache(lambda name, case: recording.replay(cloud, log_in_as_admin(cloud), get_service(name), case))


@pytest.mark.parametrize(("name", "case"), CASES)
def test_no_difference_is_unlisted(replay, name, case):
    unlisted = get_service(name).find_unlisted(replay(name, case))
    if unlisted:
        pytest.fail(f"{len(unlisted)} unlisted differences:\n" + "\n".join(map(str, unlisted[:60])), pytrace=False)


@pytest.mark.full
@pytest.mark.parametrize("name", SERVICE_NAMES)
def test_each_listed_difference_still_occurs(replay, name):
    service = get_service(name)
    differences = [found for case in service.cases for found in replay(name, case)]
    assert [known for known in service.known if not any(map(known.matches, differences))] == []


@pytest.mark.parametrize("name", SERVICE_NAMES)
def test_the_recording_has_each_case_and_no_other(name):
    assert set(get_service(name).cases) == set(recording.load(name))


@pytest.mark.parametrize("name", SERVICE_NAMES)
def test_the_page_has_the_listed_differences(name):
    service = get_service(name)
    assert list_row_titles(service.page, "Differences") - {"Case"} == {known.title for known in service.known}
