"""`kilonova image`: adds a bootable, public image to a running cloud."""

from __future__ import annotations

import argparse
import hashlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import api_clients
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.core.errors import Conflict, KilonovaError
from kilonova.disk_images import files
from kilonova.tiny_image import build

if TYPE_CHECKING:
    from kilonova.clients.images import HttpImages

_COMPRESSED_MAGIC = (b"\x1f\x8b\x08", b"\xfd7zXZ", b"BZh", b"\x28\xb5\x2f\xfd", b"PK\x03\x04")
"""Magic numbers of gzip, xz, bzip2, zstd and zip files, which would otherwise be detected as raw disks."""


class ImageNameTaken(Conflict):
    code = "image_name_taken"
    message = "Another image has the name {name}. Delete it, or choose a name with --name."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova image` to its argument parser."""
    subcommands = Subcommands(parser)
    tiny = subcommands.add("tiny", _add_tiny, "build a small Linux from the packages of Debian or Ubuntu, and add it")
    tiny.add_argument("--name", default=build.NAME, help="the name of the image (default %(default)s)")
    tiny.add_argument("--rebuild", action="store_true", help="ignore the cached image and build from current packages")
    tiny.add_argument("--output", type=Path, metavar="FILE", help="write the image to a file; needs no cloud")
    add = subcommands.add("add", _add_file, "check a cloud image in a file, and add it")
    add.add_argument("file", type=Path, metavar="FILE", help="disk image file; its format is detected from its content")
    add.add_argument("--name", help="the name of the image (default: the file name without its extension)")
    add.add_argument("--user", metavar="NAME", help="the account that `kilonova ssh` logs in to, such as debian")
    for child in (tiny, add):
        text = "a property of the image, such as hw_firmware_type=uefi; repeatable"
        child.add_argument(
            "--property", type=_parse_property, action="append", default=[], metavar="KEY=VALUE", help=text
        )
        api_clients.add_cloud_options(child)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen subcommand of `kilonova image`, and return the exit code."""
    arguments.handler(arguments)
    return 0


def _parse_property(text: str) -> tuple[str, str]:
    key, separator, value = text.partition("=")
    if not key or not separator:
        raise argparse.ArgumentTypeError(f"{text} is not KEY=VALUE")
    return key, value


def _add_tiny(arguments: argparse.Namespace) -> None:
    images = (
        None if arguments.output else _create_image_client(arguments)
    )  # first, to fail early if no cloud is running
    path = build.get_cache_path()
    if arguments.rebuild or not path.exists():
        print("Building a small Linux from the distribution's packages, which can take a minute ...", flush=True)
        build.build(path)
    if images is not None:
        _register(
            images, path, arguments.name, {"disk_format": "qcow2", **build.PROPERTIES, **dict(arguments.property)}
        )
        return
    with _translate_file_errors(arguments.output):
        arguments.output.write_bytes(path.read_bytes())
    print(f"Wrote {arguments.output}.")


def _add_file(arguments: argparse.Namespace) -> None:
    from kilonova.disk_images import checks

    images, path = _create_image_client(arguments), arguments.file
    with _translate_file_errors(path):
        with path.open("rb") as file:
            if file.read(8).startswith(_COMPRESSED_MAGIC):
                raise OSError("it is compressed, so unpack it first")
        disk_format = checks.detect_format(path)
        size = checks.check(path, disk_format)
    fields = {"disk_format": disk_format, "min_disk": -(-size // files.GIB)}
    user = {"os_admin_user": arguments.user} if arguments.user else {}
    _register(images, path, arguments.name or path.stem, {**fields, **user, **dict(arguments.property)})


@contextmanager
def _translate_file_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise api_clients.FileUnusable(path=str(path), reason=(error.strerror or str(error)).lower()) from error


def _create_image_client(arguments: argparse.Namespace) -> HttpImages:
    from kilonova.clients.images import HttpImages

    return HttpImages(api_clients.create_catalog_client(arguments, "image"))


def _register(images: HttpImages, path: Path, name: str, fields: Mapping[str, object]) -> None:
    """Upload a file as a public image, unless an identical image with this name exists.

    The name is set last, when the upload is complete. Raises ImageNameTaken if a different image has the name.
    """
    if existing := images.list_images(name=name, visibility="public"):
        with path.open("rb") as file:
            expected = {**fields, "os_hash_value": hashlib.file_digest(file, "sha512").hexdigest()}
        if not expected.items() <= existing[0].items():
            raise ImageNameTaken(name=name)
        print(f"The cloud has the image {name} already ({existing[0]['id']}).")
        return
    image = images.create({"container_format": "bare", "visibility": "public", **fields})["id"]
    try:
        images.upload(image, files.read_chunks(path))
        images.update(image, {"name": name})
    except BaseException:
        with suppress(KilonovaError):
            images.delete(image)
        raise
    print(f"Added the image {name} ({image}).")
