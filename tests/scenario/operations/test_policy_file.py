"""An operator changes who may do what, while the cloud runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.http import policy
from tests.support.cloud import start_cloud
from tests.support.waiting import wait_until


def test_a_changed_policy_file_counts_without_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policy, "RELOAD_SECONDS", 0.0)
    file = tmp_path / "policy.yaml"
    file.write_text('"os_compute_api:os-hypervisors:list": "role:member"\n')
    with start_cloud(tmp_path / "cloud", config=f"[oslo_policy]\npolicy_file = {file}\n") as here:
        assert here.demo.status("GET", "/os-hypervisors") == 200
        assert here.demo.status("GET", "/os-aggregates") == 403
        file.write_text('"os_compute_api:os-aggregates:index": "role:member"\n')
        wait_until(lambda: here.demo.status("GET", "/os-aggregates") == 200)
        assert here.demo.status("GET", "/os-hypervisors") == 403
