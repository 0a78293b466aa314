"""Listings of a host's directories while they are deleted, renamed or unreadable."""

import errno
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.virt.libvirt.storage import image_cache, image_cache_records, shared_connections
from kilonova.virt.libvirt.storage.shared_connections import ConnectionReference
from tests.unit.virt.libvirt.sample_domains import HOST


@pytest.fixture
def host(tmp_path):
    return replace(HOST, instances_path=tmp_path)


@pytest.fixture
def before_listing(monkeypatch):
    """Return a function that has `act(directory)` run just before the directory is next listed."""
    pending = {}

    def wrap(original):
        def list_directory(path="."):
            if not isinstance(path, int) and (act := pending.pop(Path(path), None)):
                act(Path(path))
            return original(path)

        return list_directory

    for name in ("scandir", "listdir"):
        monkeypatch.setattr(os, name, wrap(getattr(os, name)))
    yield pending.__setitem__
    assert not pending, "the directory was not listed"


def deny(path):
    raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))


def test_cache_records_that_are_deleted_meanwhile_are_not_listed(host, before_listing):
    image_cache_records.add(host, "image")
    assert image_cache_records.list_names(host) == ["image"]
    before_listing(host.instances_path / "_base_records/files", shutil.rmtree)
    assert image_cache_records.list_names(host) == []


@pytest.mark.parametrize(
    "read",
    [
        lambda guest: guest.backend,
        lambda guest: guest.data_files,
        lambda guest: guest.list_files(),
        lambda guest: guest.delete(keep="root"),
    ],
)
def test_a_guest_directory_that_is_deleted_meanwhile_is_empty(host, before_listing, read):
    guest = host.get_directory("server")
    guest.claim(host.name)
    guest.root_disk.touch()
    before_listing(guest.path, shutil.rmtree)
    assert not read(guest)


def test_references_are_listed_while_another_guest_closes_its_connection(host, before_listing):
    ours, other = (ConnectionReference.for_device(host, server, server, "share-1") for server in ("ours", "other"))
    for reference in (ours, other):
        reference.record("")
    before_listing(other.marker.parent, shutil.rmtree)
    assert shared_connections.list_references(host, "ours", "share-*") == [ours]


def test_a_connection_whose_users_cannot_be_listed_is_not_released(host, before_listing):
    reference = ConnectionReference.for_device(host, "export", "server", "volume")
    reference.record("")
    before_listing(reference.marker.parent, deny)
    with pytest.raises(PermissionError), reference.release():
        pass
    assert reference.marker.exists()


@pytest.mark.parametrize("fault", [deny, lambda path: path.rename(path.with_suffix(".original"))])
def test_no_image_is_deleted_unless_each_guest_directory_was_read(host, before_listing, fault):
    cached = image_cache.get_path(host, "image")
    image_cache_records.add(host, cached.name)
    cached.parent.mkdir()
    cached.touch()
    os.utime(cached, (0, 0))
    host.get_directory("server").claim(host.name)
    before_listing(host.get_directory("server").path, fault)
    with pytest.raises((PermissionError, FileNotFoundError)):
        image_cache.remove_unused(host)
    assert cached.exists()
    image_cache.remove_unused(host)
    assert not cached.exists()
