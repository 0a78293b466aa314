"""The commands of the getting-started and testing pages succeed, and print what the pages show.

tests/guests/test_manual.py runs the pages that need QEMU.
"""

import pytest

from tests.suites.environment import guarded
from tests.suites.openstack_client import client
from tests.support.manual import DOCS, list_steps, needs_qemu, run_page

PAGES = sorted([*DOCS.glob("getting-started/*.md"), *DOCS.glob("testing/*.md")])
OF_ANOTHER_CLOUD = {"OS_CLOUD": "production", "OS_PROJECT_ID": "1", "http_proxy": "http://127.0.0.1:9"}


def test_only_pages_with_tests_of_their_own_have_no_commands_to_run():
    """Those are in tests/suites/{installs,interop}, tests/takeover, tests/unit/testing and tests/contract/clients."""
    assert {page.stem for page in PAGES if not list_steps(page)} == {
        *("container", "github-action", "nova-twin", "pytest-plugin"),
        *("load-balancers", "terraform-and-ansible", "embedded-network"),
    }


@pytest.mark.parametrize(
    "page", [page for page in PAGES if list_steps(page) and not needs_qemu(page)], ids=lambda page: page.stem
)
def test_the_commands_of_a_page_work(page, tmp_path):
    run_page(page, tmp_path, client(), guarded(no_proxy="", NO_PROXY="", **OF_ANOTHER_CLOUD))
