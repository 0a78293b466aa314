"""Servers with a config drive get the data of the operator's services when they are created, or are not created."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.http.metadata.fake_vendor_service import serving
from tests.support.cloud import start_cloud
from tests.support.resources import boot_bare


@pytest.mark.also_with_threads
def test_a_failure_that_is_fatal_fails_the_creation_of_servers_with_a_config_drive(tmp_path: Path) -> None:
    with serving() as service:
        config = (
            "[api]\nvendordata_providers = DynamicJSON\nvendordata_dynamic_failure_fatal = true\n"
            f"vendordata_dynamic_targets = licences@http://127.0.0.1:{service.port}\n"
        )
        with start_cloud(tmp_path / "state", config=config) as here:
            demo = here.demo.at("2.96")
            assert boot_bare(demo, config_drive=True)["status"] == "ACTIVE"
            assert len(service.asked) == 1
            service.answer = ("500 Oops", b"")
            assert boot_bare(demo)["status"] == "ACTIVE"
            failed = boot_bare(demo, config_drive=True)
            assert (failed["status"], "licences" in failed["fault"]["message"]) == ("ERROR", True)
