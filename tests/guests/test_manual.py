"""The commands of the getting-started pages that boot QEMU guests succeed, and print what the pages show."""

import os
from pathlib import Path

import pytest

from tests.suites.openstack_client import client
from tests.support.manual import DOCS, needs_qemu, run_page

PAGES = [page for page in sorted(DOCS.glob("getting-started/*.md")) if needs_qemu(page)]


@pytest.mark.full
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_commands_of_a_page_work(page, tmp_path):
    """The tests have no package mirror in reach, so `kilonova image tiny` uses the image that `run` has cached."""
    run_page(page, tmp_path, client(), {"XDG_CACHE_HOME": str(Path.home() / ".cache"), **os.environ})
