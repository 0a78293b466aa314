"""A guest is deleted on a full disk, although the helpers that disconnect its volumes need space."""

from dataclasses import replace

import pytest

from kilonova.core import ids
from kilonova.virt.libvirt.guest import domains, lifecycle
from tests.unit.virt.libvirt.sample_domains import HOST


@pytest.mark.parametrize(
    ("full", "keep", "owner", "freed"),
    [(True, "nothing", HOST.name, True), (False, "nothing", HOST.name, False), (True, "all", HOST.name, False),
     (True, "root", HOST.name, False), (True, "nothing", "another", False)],
)  # fmt: skip
def test_only_disks_that_are_to_be_deleted_make_room(tmp_path, monkeypatch, full, keep, owner, freed):
    def tear_down(*_, **__):
        raise OSError("No space left on device")

    host, server = replace(HOST, instances_path=tmp_path), ids.new_uuid()
    directory = host.get_directory(server)
    directory.claim(owner)
    directory.root_disk.write_text("data")
    monkeypatch.setattr(domains, "is_foreign", lambda *_: False)
    monkeypatch.setattr(domains, "find", lambda *_: None)
    monkeypatch.setattr(lifecycle, "is_full", lambda _: full)
    monkeypatch.setattr(lifecycle, "tear_down", tear_down)
    with pytest.raises(OSError, match="No space"):
        lifecycle.remove(host, server, (), keep=keep)
    assert (directory.root_disk.exists(), directory.owner) == (not freed, owner)
