"""File-backed volumes: their data follows the API, also across a crash, and no request waits for a copy."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kilonova.disk_images import files
from kilonova.disk_images.files import GIB
from kilonova.embedded.external_events import AppWithEvents
from kilonova.embedded.volumes.app import make_app
from kilonova.embedded.volumes.file_backend import FileBackend
from kilonova.sql.engine import Database
from tests.http.volumes.conftest import IMAGE, SERVER, VolumeClient
from tests.support.waiting import wait_until

pytestmark = pytest.mark.integration


class FakeImageService:
    """An image service whose downloads wait half way while `flowing` is not set."""

    def __init__(self) -> None:
        self.flowing = threading.Event()
        self.flowing.set()
        self.record = IMAGE | {"disk_format": "raw", "size": 5, "min_disk": 0, "checksum": None}

    def show(self, _image: str) -> dict[str, Any]:
        return self.record

    def download(self, _image: str) -> Iterator[bytes]:
        yield b"ima"
        self.flowing.wait(30)
        yield b"ge"


@pytest.fixture
def images() -> FakeImageService:
    return FakeImageService()


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "volumes"


def started(database: Database, folder: Path, images: Any) -> AppWithEvents:
    made = make_app(database, images=lambda _ctx, image: images.show(image), files=FileBackend(folder, images))
    made.start()
    return made


@pytest.fixture
def app(database: Database, folder: Path, images: FakeImageService) -> Iterator[AppWithEvents]:
    made = started(database, folder, images)
    yield made
    made.stop()


def content(client: VolumeClient, folder: Path, volume: str, status: str = "available") -> bytes:
    """The beginning of a volume's file, once the volume has a status."""
    wait_until(lambda: client.show(volume)["status"] == status)
    path = folder / f"volume-{volume}"
    assert path.stat().st_size == client.show(volume)["size"] * GIB
    assert path.stat().st_blocks < 1000
    return next(files.read_chunks(path)).rstrip(b"\0")


def write(folder: Path, volume: str, data: bytes) -> None:
    with (folder / f"volume-{volume}").open("r+b") as file:
        file.write(data)


def test_copies_have_the_data_of_their_moment_and_outlive_their_source(demo: VolumeClient, folder: Path) -> None:
    first = demo.make(imageRef=IMAGE["id"])["id"]
    assert content(demo, folder, first) == b"image"
    snapshot = demo.ok("POST", "/snapshots", {"snapshot": {"volume_id": first}})["snapshot"]["id"]
    wait_until(lambda: demo.ok("GET", f"/snapshots/{snapshot}")["snapshot"]["status"] == "available")
    write(folder, first, b"later")
    restored, clone = demo.make(snapshot_id=snapshot, size=2)["id"], demo.make(source_volid=first)["id"]
    demo.ok("DELETE", f"/volumes/{first}?cascade=true")
    assert (content(demo, folder, restored), content(demo, folder, clone)) == (b"image", b"later")
    assert demo.act(clone, "os-extend", new_size=3) == 202
    assert content(demo, folder, clone) == b"later"
    wait_until(lambda: {path.name for path in folder.iterdir()} == {f"volume-{restored}", f"volume-{clone}"})


def test_a_slow_download_delays_no_other_volume_and_is_deleted_only_by_force(
    demo: VolumeClient, admin: VolumeClient, folder: Path, images: FakeImageService
) -> None:
    images.flowing.clear()
    slow = demo.make(imageRef=IMAGE["id"])["id"]
    assert content(demo, folder, demo.make(source_volid=demo.make()["id"])["id"]) == b""
    assert demo.show(slow)["status"] == "creating"
    assert demo.call("DELETE", f"/volumes/{slow}")[0] == 400
    admin.ok("DELETE", f"/volumes/{slow}?force=true")
    images.flowing.set()
    wait_until(lambda: not list(folder.glob(f"*{slow}*")))


def test_no_host_gets_a_volume_while_its_content_is_replaced(
    demo: VolumeClient, folder: Path, images: FakeImageService
) -> None:
    volume = demo.make()["id"]
    write(folder, volume, b"the old content")
    images.flowing.clear()
    assert replace(demo, version="3.68").act(volume, "os-reimage", image_id=IMAGE["id"]) == 202
    made = demo.ok("POST", "/attachments", {"attachment": {"volume_uuid": volume, "instance_uuid": SERVER}})
    connect = "PUT", f"/attachments/{made['attachment']['id']}", {"attachment": {"connector": {"host": "h"}}}
    assert demo.call(*connect)[0] == 400
    images.flowing.set()
    assert content(demo, folder, volume, "reserved") == b"image"
    assert demo.ok(*connect)["attachment"]["connection_info"]["device_path"] == f"{folder}/volume-{volume}"


def test_the_next_start_finishes_jobs_and_deletes_only_orphans_without_data(
    demo: VolumeClient, database: Database, folder: Path, images: FakeImageService, caplog: pytest.LogCaptureFixture
) -> None:
    demo.app.stop()
    volume = demo.make(imageRef=IMAGE["id"])["id"]
    for name in (f"volume-{volume}.part", f"volume-{SERVER}"):
        (folder / name).write_bytes(b"left by a crash, or unknown to a restored database")
    files.grow(folder / f"snapshot-{SERVER}", 1 << 20)
    again = started(database, folder, images)
    assert content(demo, folder, volume) == b"image"
    again.stop()
    assert {path.name for path in folder.iterdir()} == {f"volume-{volume}", f"volume-{SERVER}"}
    assert f"volume-{SERVER} belongs to no volume or snapshot" in caplog.text


def test_a_refused_image_gives_a_volume_in_error_without_its_data(
    demo: VolumeClient, folder: Path, images: FakeImageService
) -> None:
    images.record["disk_format"] = "qcow2"
    assert content(demo, folder, demo.make(imageRef=IMAGE["id"])["id"], "error") == b""
    assert len(list(folder.iterdir())) == 1


def test_a_copy_during_which_a_guest_wrote_is_repeated(
    demo: VolumeClient, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume, copy, writes = demo.make()["id"], files.copy, [b"second", b"first"]

    def disturbed(source: Path, target: Path) -> None:
        copy(source, target)
        if writes:
            write(folder, volume, writes.pop())

    monkeypatch.setattr(files, "reflink", lambda *_paths: False)
    monkeypatch.setattr(files, "copy", disturbed)
    assert content(demo, folder, demo.make(source_volid=volume)["id"]) == b"second"
