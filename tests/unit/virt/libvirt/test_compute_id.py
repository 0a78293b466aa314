"""The file compute_id."""

import pytest

from kilonova.conf.load import ConfigError
from kilonova.virt.libvirt.host import compute_id

OF_CD224B9 = "1587cbb1-940f-5bbb-9b5e-82ce7980a354"
NOVAS = "0d4b1a0e-7c1f-4e0b-9a55-6f0c2f6b1c11"


def test_a_host_without_the_file_gets_the_uuid_of_earlier_releases_and_keeps_it(tmp_path):
    assert [compute_id.load(host, tmp_path, []) for host in ("compute1", "renamed")] == [OF_CD224B9] * 2
    assert (tmp_path / "compute_id").read_text() == OF_CD224B9


def test_the_file_may_be_beside_the_configuration_but_two_must_agree(tmp_path):
    (etc := tmp_path / "etc").mkdir()
    (etc / "compute_id").write_text(f"{NOVAS.upper()}\n")
    assert compute_id.load("compute1", tmp_path, [str(etc / "nova.conf")]) == NOVAS
    assert not (tmp_path / "compute_id").exists()
    for text, message in ((OF_CD224B9, "different UUIDs"), ("", "must hold the UUID"), ("\xff", "must hold the UUID")):
        (tmp_path / "compute_id").write_text(text, encoding="latin-1")
        with pytest.raises(ConfigError, match=message):
            compute_id.load("compute1", tmp_path, [str(etc / "nova.conf")])
