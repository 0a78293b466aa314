"""The checks that Glance makes of an image's data: its format, and that it refers to no other file."""

from __future__ import annotations

from pathlib import Path

from kilonova.core import lazy_imports
from kilonova.core.errors import KilonovaError
from kilonova.embedded.database_access import Row

with lazy_imports.postpone():
    from oslo_utils.imageutils import format_inspector

    from kilonova.disk_images import checks

_MAX_SIZE = 2**63 - 1


class FormatMismatch(KilonovaError):
    status, code = 415, "format_mismatch"
    message = "The disk_format of the image is {declared}, but its data are {found}."


class UnsafeData(KilonovaError):
    status, code, message = 415, "unsafe_data", "The image's data have failed the safety checks of {format}: {checks}."


def inspect_data(row: Row, path: Path) -> int | None:
    """Check an image's data, and return the bytes of its disk if they are known.

    A raw image may hold any format, and the content of a container is not inspected. Raises FormatMismatch or
    UnsafeData.
    """
    if row["container_format"] != "bare":
        return None
    declared, found = row["disk_format"], checks.inspect(path)
    names = ["iso"] if found.keys() == {"iso", "gpt"} else sorted(found)
    unrecognizable = names == ["raw"] and declared not in format_inspector.ALL_FORMATS
    if len(names) != 1 or not (declared in ("raw", *names) or unrecognizable):
        raise FormatMismatch(declared=declared, found=" and ".join(names))
    inspector = found[names[0]]
    try:
        inspector.safety_check()
    except format_inspector.SafetyCheckFailed as error:
        raise UnsafeData(format=names[0], checks=", ".join(sorted(error.failures))) from error
    except format_inspector.ImageFormatError as error:
        raise UnsafeData(format=names[0], checks="they are incomplete") from error
    if declared == "raw":
        return path.stat().st_size or None
    return None if unrecognizable else min(inspector.virtual_size, _MAX_SIZE) or None
