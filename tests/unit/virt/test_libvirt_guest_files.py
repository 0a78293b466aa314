"""Deleting a guest's directory while a concurrent start still writes to it."""

import errno
import os

import pytest

from kilonova.virt.libvirt.storage import guest_files


@pytest.fixture
def directory(tmp_path):
    made = guest_files.GuestDirectory(tmp_path / "server")
    made.claim("one")
    for name in ("disk", "disk.swap.part", "console.log"):
        (made.path / name).touch()
    return made


def before_calls(monkeypatch, name, action, times=1):
    """Run `action` before the first calls of a function of `os`. Returns a list with an entry for each time."""
    real, done = getattr(os, name), []

    def call(*args, **kwargs):
        if len(done) < times:
            done.append(name)
            action()
        return real(*args, **kwargs)

    monkeypatch.setattr(os, name, call)
    return done


def test_a_file_that_appears_during_the_deletion_is_deleted_too(directory, monkeypatch):
    written = before_calls(monkeypatch, "rmdir", directory.root_disk.touch, times=3)
    directory.delete()
    assert len(written) == 3
    assert not directory.path.exists()


def test_a_file_that_disappears_does_not_end_the_deletion(directory, monkeypatch):
    partial = directory.path / "disk.swap.part"
    renamed = before_calls(monkeypatch, "unlink", lambda: partial.rename(partial.with_suffix("")))
    guest_files.delete(directory.path)
    assert renamed
    assert not directory.path.exists()


def test_a_directory_that_never_becomes_empty_is_an_error(directory, monkeypatch):
    before_calls(monkeypatch, "rmdir", directory.root_disk.touch, times=10_000)
    with pytest.raises(OSError, match=os.strerror(errno.ENOTEMPTY)):
        directory.delete()
