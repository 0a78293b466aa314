"""Fixtures for the role tests: a cloud with an account for each role."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.contract.roles.accounts import Accounts, set_quotas
from tests.contract.roles.examples import ExampleRunner
from tests.support.cloud import start_cloud


@pytest.fixture(scope="module")
def accounts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Accounts]:
    """One cloud for a module; the projects of the member and of the administrator have no quotas."""
    config = "[simulated]\nassume_guest_agent = true\n"
    with start_cloud(tmp_path_factory.mktemp("roles") / "state", hosts=3, config=config) as made:
        accounts = Accounts(made.transport)
        for service in ("compute", "network", "volume"):
            set_quotas(accounts, service, -1)
            set_quotas(accounts, service, -1, role="admin")
        yield accounts


@pytest.fixture(scope="module")
def things(accounts: Accounts) -> ExampleRunner:
    """A runner that sends example requests and creates the resources that they need."""
    return ExampleRunner(accounts)
