"""The code of earlier releases, taken from git. Tests that use it are marked `integration` or `full`."""

from functools import cache

import pytest

from tools.programs import Failure
from tools.released import export


@pytest.fixture(scope="session")
def code_of(tmp_path_factory):
    """A function from the name of a release to a directory with its code."""

    @cache
    def directory(release):
        try:
            return export(release, tmp_path_factory.mktemp(release))
        except Failure as failure:
            pytest.fail(str(failure), pytrace=False)

    return directory
