"""`kilonova doctor` and `kilonova host list` beside a cloud of `kilonova up`."""

import json

import pytest

from kilonova.cmd.support import config_options, state_dir
from kilonova.conf import cloud_file
from tests.support.cloud import start_cloud

pytestmark = pytest.mark.slow


def test_doctor_checks_the_cloud_and_hosts_are_listed_in_numeric_order(tmp_path, monkeypatch, cli):
    monkeypatch.setattr(config_options, "DEFAULT_FILE", tmp_path / "none.conf")
    monkeypatch.setenv(state_dir.VARIABLE, str(tmp_path / "state"))
    assert "Fix: Name a deployment's file with --config-file" in cli(["doctor"], code=2).out
    file = cloud_file.parse("f", "hosts: [{name: compute, count: 11}]")
    with start_cloud(tmp_path / "state", listen=True, cloud_file=file) as cloud:
        assert "success  cloud: It is ready at http://" in cli(["doctor"]).out
        (service,) = cloud.admin.at("2.53").get("/os-services?host=compute-10")["services"]
        cloud.admin.at("2.53").ok("PUT", f"/os-services/{service['id']}", {"status": "disabled"})
        assert "warning  disabled hosts: compute-10" in cli(["doctor", f"--state-dir={cloud.directory}"], code=1).out
        listed = cli(["host", "list", "-f", "json"]).out
        assert listed == cli(["host", "status", "-f", "json"]).out
        assert [next(iter(row.values())) for row in json.loads(listed)] == [f"compute-{n}" for n in range(1, 12)]
    assert "is stopped.\n         Fix: Run `kilonova up" in cli(["doctor"], code=2).out
