"""Image upload and download, including aborts, concurrent deletes, crashes and a new deployment's images."""

from __future__ import annotations

import errno
import hashlib
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kilonova.embedded.images import bootstrap
from kilonova.embedded.images.app import make_app, make_context
from kilonova.embedded.images.file_store import ImageFiles
from kilonova.embedded.images.records import ImageContext
from kilonova.embedded.images.tables import IMAGES
from kilonova.sql.engine import Database
from tests.http.images.client import ChunkedBody, ImageClient

pytestmark = pytest.mark.slow(sample=2)


@pytest.mark.parametrize("chunked", [False, True])
def test_a_download_returns_the_uploaded_bytes(demo: ImageClient, chunked: bool) -> None:
    data = bytes(range(256)) * 5000
    image = demo.create(disk_format="raw")["id"]
    pieces = (data[start : start + 70_000] for start in range(0, len(data), 70_000))
    assert demo.upload(image, ChunkedBody(pieces) if chunked else data).status == 204
    shown = demo.get(f"/v2/images/{image}")
    md5, sha512 = hashlib.md5(data).hexdigest(), hashlib.sha512(data).hexdigest()
    assert {
        name: shown[name] for name in ("status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value")
    } == {
        "status": "active",
        "size": len(data),
        "virtual_size": len(data),
        "checksum": md5,
        "os_hash_algo": "sha512",
        "os_hash_value": sha512,
    }
    answer = demo.request("GET", f"/v2/images/{image}/file")
    assert answer.status == 200
    assert answer.data == data
    assert answer.headers == {
        "Content-Type": "application/octet-stream",
        "Content-MD5": md5,
        "Content-Length": str(len(data)),
    }


def test_the_header_of_a_disk_is_read_however_small_the_pieces_are(demo: ImageClient) -> None:
    image, data = demo.create(disk_format="qcow2")["id"], bootstrap.build_empty_qcow2(16 * 2**20)
    assert demo.upload(image, ChunkedBody([data[:3], data[3:30], data[30:]])).status == 204
    assert demo.get(f"/v2/images/{image}")["virtual_size"] == 16 * 2**20


def test_data_of_another_format_are_refused_and_not_kept(demo: ImageClient, api: ImageContext) -> None:
    image = demo.create(disk_format="qcow2")["id"]
    assert demo.upload(image, ChunkedBody([b"no disk"])).status == 415
    assert list(api.files.path(image).parent.glob(f"{image}*")) == []


def test_an_image_is_never_whole_in_memory(demo: ImageClient, api: ImageContext) -> None:
    image = demo.create()["id"]
    body = ChunkedBody(b"\0" * 1_000_000 for _ in range(20))
    assert demo.upload(image, body).status == 204
    assert 0 < body.largest <= 2**20
    assert max(len(piece) for piece in api.files.read_chunks(image, range(2**40))) <= 2**20


def test_only_a_queued_image_is_filled(demo: ImageClient, other: ImageClient, admin: ImageClient) -> None:
    image = demo.create(visibility="community")["id"]
    assert other.upload(image, b"x").status == 403
    assert demo.upload(image, b"x", kind="application/json").status == 415
    assert demo.upload(image, b"x").status == 204
    assert demo.upload(image, b"y").status == 409
    assert other.request("GET", f"/v2/images/{image}/file").data == b"x"
    assert demo.upload("none", b"x").status == 404
    bare = demo.request("POST", "/v2/images", {"name": "no formats"}).body["id"]
    assert demo.upload(bare, b"x").status == 400


def test_a_queued_image_has_no_content(demo: ImageClient) -> None:
    image = demo.create()["id"]
    answer = demo.request("GET", f"/v2/images/{image}/file")
    assert (answer.status, answer.data) == (204, b"")


def files(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def test_an_upload_that_breaks_off_leaves_a_queued_image_and_no_file(demo: ImageClient, directory: Path) -> None:
    image = demo.create()["id"]
    assert demo.upload(image, ChunkedBody([b"abc"], breaks=True)).status == 500
    assert demo.upload(image, b"abc", length=10).status == 400
    assert demo.get(f"/v2/images/{image}")["status"] == "queued"
    assert files(directory) == []
    assert demo.upload(image, b"abc").status == 204


def test_an_image_deleted_while_its_bytes_come_leaves_no_file(demo: ImageClient, directory: Path) -> None:
    image = demo.create()["id"]

    def pieces() -> Any:
        yield b"abc"
        assert demo.get(f"/v2/images/{image}")["status"] == "saving"
        assert demo.upload(image, b"other").status == 409
        assert demo.request("DELETE", f"/v2/images/{image}").status == 204
        yield b"def"

    assert demo.upload(image, ChunkedBody(pieces())).status == 410
    assert files(directory) == []


def test_an_image_that_is_deleted_while_others_read_it_is_read_to_its_end(demo: ImageClient, directory: Path) -> None:
    image, data = demo.create(visibility="community")["id"], bytes(range(256)) * 20_000
    demo.upload(image, data)
    status, _, pieces = ImageClient(demo.app, "pother").open("GET", f"/v2/images/{image}/file")
    reading = iter(pieces)
    first = next(reading)
    assert len(first) < len(data)
    assert demo.request("DELETE", f"/v2/images/{image}").status == 204
    assert files(directory) == []
    assert (status, first + b"".join(reading)) == (200, data)


@pytest.mark.integration
def test_of_two_uploads_at_once_one_fills_the_image(demo: ImageClient, directory: Path) -> None:
    for _ in range(5):
        image, start = demo.create()["id"], threading.Barrier(2)

        def upload(letter: bytes, image: str = image, start: threading.Barrier = start) -> int:
            start.wait()
            return demo.upload(image, letter * 100_000).status

        with ThreadPoolExecutor(2) as pool:
            statuses = list(pool.map(upload, (b"a", b"b")))
        assert sorted(statuses) == [204, 409]
        winner = b"ab"[statuses.index(204) :][:1]
        assert demo.request("GET", f"/v2/images/{image}/file").data == winner * 100_000
    assert len(files(directory)) == 5


def test_zeros_take_no_space(demo: ImageClient, directory: Path) -> None:
    image, data = demo.create()["id"], bytes(3_000_000)
    assert demo.upload(image, data).status == 204
    assert demo.request("GET", f"/v2/images/{image}/file").data == data
    assert next(directory.rglob(image)).stat().st_blocks < 100


def test_an_upload_leaves_room_for_the_databases(demo: ImageClient, monkeypatch: pytest.MonkeyPatch) -> None:
    nearly_full = shutil.disk_usage("/")._replace(free=1_000_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: nearly_full)
    assert demo.upload(demo.create()["id"], b"abc").status == 413


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT])
def test_an_upload_onto_a_full_disk_is_refused_and_leaves_a_queued_image(
    demo: ImageClient, directory: Path, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    def full(_: int) -> None:
        raise OSError(number, os.strerror(number))

    image = demo.create()["id"]
    with monkeypatch.context() as patched:
        patched.setattr(os, "fsync", full)
        answer = demo.upload(image, b"abc")
    assert answer.status == 413
    assert "storage of images is full" in answer.body["message"]
    assert files(directory) == []
    shown = demo.get(f"/v2/images/{image}")
    assert (shown["status"], shown["size"]) == ("queued", None)
    assert demo.upload(image, b"abc").status == 204


@pytest.mark.integration
def test_an_image_whose_upload_was_killed_can_be_filled_again(tmp_path: Path) -> None:
    command = [sys.executable, "-c", "from tests.http.images.test_image_data import hang; hang()", str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        image = process.stdout.readline().strip()
        process.kill()
    assert any(path.suffix == ".part" for path in (tmp_path / "bytes").iterdir())
    demo = serve(tmp_path)
    assert files(tmp_path / "bytes") == []
    shown = demo.get(f"/v2/images/{image}")
    assert (shown["status"], shown["size"]) == ("queued", None)
    assert demo.upload(image, b"abc").status == 204


def serve(place: Path) -> ImageClient:
    """The image service on the files of a folder."""
    return ImageClient(make_app(make_context(Database(f"sqlite:///{place}/images.db"), place / "bytes")), "pdemo")


def hang() -> None:
    """Start an upload, print the image ID and block forever. Runs in a subprocess."""
    demo = serve(Path(sys.argv[1]))
    image = demo.create()["id"]

    def pieces() -> Iterator[bytes]:
        yield b"x" * 5_000_000
        print(image, flush=True)
        threading.Event().wait()

    demo.upload(image, ChunkedBody(pieces()))


def test_a_start_after_a_crash_finishes_deletions(demo: ImageClient, database: Database, directory: Path) -> None:
    gone, kept = (demo.create()["id"] for _ in range(2))
    for image in (gone, kept):
        assert demo.upload(image, b"abc").status == 204
    assert demo.request("DELETE", f"/v2/images/{gone}").status == 204
    (directory / gone).write_bytes(b"abc")  # as a crash leaves it between the record and the bytes
    make_context(database, directory)
    assert files(directory) == [kept]


@pytest.mark.parametrize(
    "name",
    [
        "../secret",
        "/etc/passwd",
        "",
        ".",
        "a" * 36,
        "0" * 32,
        "00000000-0000-0000-0000-000000000000\n",
        "00000000-0000-0000-0000-00000000000G",
    ],
)
def test_only_image_ids_are_used_as_file_names(tmp_path: Path, name: str) -> None:
    with pytest.raises(ValueError):
        ImageFiles(tmp_path).path(name)


@pytest.mark.parametrize(
    "path",
    [
        "/v2/images/../../etc/passwd",
        "/v2/images/../file",
        "/v2/images/..%2F..%2Fx/file",
        "/v2/images/./file",
        "/v2/images//file",
    ],
)
def test_path_traversal_is_404(demo: ImageClient, path: str) -> None:
    assert demo.request("GET", path).status == 404


def test_a_new_deployment_has_two_public_images_once(api: ImageContext, demo: ImageClient) -> None:
    for _ in range(2):
        bootstrap.bootstrap(api, owner="padmin")
    images = demo.get("/v2/images?sort=name")["images"]
    assert [row["name"] for row in images] == ["cirros-0.6.3-x86_64-disk", "blank-x86_64-disk"]
    for row in images:
        assert (row["status"], row["visibility"], row["owner"], row["disk_format"]) == (
            "active",
            "public",
            "padmin",
            "qcow2",
        )
        assert "without an operating system" in row["description"]
        data = demo.request("GET", row["file"]).data
        assert hashlib.md5(data).hexdigest() == row["checksum"]
        assert len(data) == row["size"] > 0
        assert data[:4] == b"QFI\xfb"
    assert images[0]["virtual_size"] == 112 * 2**20


def test_a_start_that_stopped_half_way_is_finished_by_the_next(api: ImageContext, demo: ImageClient) -> None:
    bootstrap.bootstrap(api, owner="padmin")
    with api.database.write() as connection:
        IMAGES.update(connection, {"name": "blank-x86_64-disk"}, {"status": "queued"})
    bootstrap.bootstrap(api, owner="padmin")
    assert {row["status"] for row in demo.get("/v2/images")["images"]} == {"active"}
    assert {demo.request("GET", row["file"]).data[:3] for row in demo.get("/v2/images")["images"]} == {b"QFI"}
