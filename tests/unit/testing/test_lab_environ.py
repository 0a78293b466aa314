"""The environment that a test gives to other programs."""

from __future__ import annotations

import os

import pytest

from kilonova.testing.lab import Lab, LabError

_LAB = Lab("http://127.0.0.1:8774/clouds/a", {"demo": {"auth": {"username": "demo"}}})


def test_a_program_inherits_everything_but_the_settings_of_another_cloud(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("OS_CLOUD", "OS_PROJECT_ID", "OS_USERNAME"):
        monkeypatch.setenv(name, "production")
    found = _LAB.environ()
    assert (found["PATH"], found["OS_USERNAME"], found["OS_CLOUD"]) == (os.environ["PATH"], "demo", "")
    assert "OS_PROJECT_ID" not in found


def test_a_program_reaches_the_cloud_without_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.setenv(name, "example.org")
    assert _LAB.environ()["no_proxy"] == "127.0.0.1,example.org"


def test_the_error_for_an_unknown_user_names_the_known_ones() -> None:
    with pytest.raises(LabError, match="Choose one of: demo"):
        _LAB.environ("alice")
