"""The scenarios of tempest that run for every change. `make tempest-guests` runs all."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.guests.cloud import GuestCloud
from tests.guests.tempest import suite
from tests.suites.tempest.__main__ import PROGRAMS

pytestmark = pytest.mark.skipif(
    not (PROGRAMS.exists() and shutil.which("ping")), reason="This needs ping, and tempest from `make guests-long`."
)


@pytest.mark.full
def test_tempest_logs_in_from_inside(cloud: GuestCloud, tmp_path: Path) -> None:
    suite.configure(cloud, tmp_path)
    results = list(suite.run(cloud, tmp_path, "tempest.scenario.test_server_basic_ops"))
    assert {row["status"] for row in results} == {"success"}, "\n".join(row["why"] for row in results)
