"""The metadata service's settings from a configuration file, and the values that it refuses."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest

from kilonova.conf.load import ConfigError
from kilonova.metadata.settings import MetadataSettings, from_conf
from tests.support.config import load_config


def settings(tmp_path: Path, text: str) -> MetadataSettings:
    return from_conf(load_config(tmp_path, text))


def test_the_defaults_are_novas(tmp_path: Path) -> None:
    assert settings(tmp_path, "") == MetadataSettings(
        proxy=False, secret="", cache=15, dhcp_domain="novalocal", static={}
    )


def test_every_option_is_taken(tmp_path: Path) -> None:
    (tmp_path / "v.json").write_text('{"a": 1}')
    text = (
        "[neutron]\nservice_metadata_proxy = true\nmetadata_proxy_shared_secret = s\n[api]\ndhcp_domain =\n"
        f"metadata_cache_expiration = 0\nvendordata_jsonfile_path = {tmp_path}/v.json\n"
    )
    assert settings(tmp_path, text) == MetadataSettings(
        proxy=True, secret="s", cache=0, dhcp_domain="", static={"a": 1}
    )
    assert settings(tmp_path, text + "vendordata_providers =\n").static is None


@pytest.mark.parametrize("content", [None, "{", "[]"])
def test_vendor_data_that_cannot_be_read_are_refused(tmp_path: Path, content: str | None) -> None:
    if content is not None:
        (tmp_path / "v.json").write_text(content)
    with pytest.raises(ConfigError, match=r"v\.json"):
        settings(tmp_path, f"[api]\nvendordata_jsonfile_path = {tmp_path}/v.json\n")


def test_a_provider_that_is_not_served_is_named(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        settings(tmp_path, "[api]\nvendordata_providers = StaticJSON, nova.other.Provider\n")
    assert "nova.other.Provider" in caplog.text
    assert "secret" not in repr(MetadataSettings(secret="secret"))
