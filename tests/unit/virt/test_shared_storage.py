"""Detection of shared storage for an evacuation."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from kilonova.virt.libvirt.storage.guest_files import GuestDirectory
from kilonova.virt.shared_storage import check_shared_storage


def test_a_directory_is_shared_until_the_destination_owns_it_for_good(tmp_path: Path) -> None:
    directory = GuestDirectory(tmp_path / "server")
    assert not directory.is_shared_with("new")
    directory.claim("old")
    assert (directory.is_shared_with("new"), directory.is_shared_with("old")) == (True, False)
    directory.claim_tentatively("new")  # a repeated spawn must get the same result
    assert directory.is_shared_with("new")
    directory.confirm_claim("new")
    assert not directory.is_shared_with("new")


def test_a_driver_that_cannot_detect_shared_storage_refuses_neither_value() -> None:
    driver: Any = type("OtherDriver", (), {"name": "other"})()
    for expected in (True, False):
        check_shared_storage(driver, "host", "server", expected=expected)
