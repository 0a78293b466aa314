"""Schemathesis generates requests from the OpenAPI document of the Compute API, and checks the responses.

KILONOVA_TEST_OPENAPI_SECONDS says for how long (`make openapi` sets it).
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

import pytest

from kilonova.api.compute.versions import VERSIONS
from kilonova.http.versions import format_version
from tests.ports import free_port
from tests.suites.tempest.__main__ import PROGRAMS
from tests.support.cloud import create_http_server, start_cloud

SECONDS: Final = int(os.environ.get("KILONOVA_TEST_OPENAPI_SECONDS", "30"))
CHECKS: Final = {
    "positive": "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance",
    "negative": "not_a_server_error,status_code_conformance,content_type_conformance",
}
"""By the kind of requests. Those that do not fit the document may be of another microversion than it describes."""
SETTINGS: Final = """
[checks]
not_a_server_error.expected-statuses = ["2xx", "3xx", "4xx", 501]
"""


@pytest.mark.skipif(not (PROGRAMS / "st").exists(), reason="schemathesis is not installed: make suites")
@pytest.mark.parametrize("mode", CHECKS)
def test_generated_requests_get_the_responses_of_the_document(tmp_path: Path, mode: str) -> None:
    (tmp_path / "schemathesis.toml").write_text(SETTINGS)
    with start_cloud(tmp_path / "cloud", port=free_port()) as here:
        compute = f"{here.cloud.base_url}/compute"
        server = create_http_server(here.cloud)
        server.start()
        try:
            ran = subprocess.run(
                [
                    PROGRAMS / "st", "run", f"{compute}/openapi.json", "--url", f"{compute}/v2.1",
                    "--header", f"X-Auth-Token: {here.admin.token}",
                    "--header", f"OpenStack-API-Version: compute {format_version(VERSIONS.maximum)}",
                    "--mode", mode, "--checks", CHECKS[mode], "--max-time", str(SECONDS),
                    "--phases", "coverage,fuzzing", "--suppress-health-check", "all", "--warnings", "off",
                ],
                cwd=tmp_path, capture_output=True, text=True,
            )  # fmt: skip
        finally:
            server.stop()
    assert ran.returncode == 0, (ran.stdout + ran.stderr)[-20_000:]
