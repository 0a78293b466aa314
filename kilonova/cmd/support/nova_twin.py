"""The options of `kilonova up` for a twin of a Nova cloud, and the twin's files in the state directory.

A twin is built in a temporary directory before the state directory is changed. The code for that is imported lazily.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import nova_options, state_dir
from kilonova.cmd.support.state_dir import StateDir
from kilonova.conf.all_in_one import QEMU, TWIN_ARCHIVE, TWIN_DESCRIPTION, TWIN_OPTIONS
from kilonova.core import errors

if TYPE_CHECKING:
    from kilonova.conf.twin import Twin
    from kilonova.takeover.problems import Report
    from kilonova.takeover.twin.builder import Sources
    from kilonova.takeover.twin.options import CarriedOptions

Trial = Callable[[Path, "Twin"], None]
"""Starts a temporary cloud with a twin's configuration file, and raises what the real start would."""

_NEEDS_NOVA: Final = ("api_database", "placement_database", "cell_database", "use_cell_mappings")
_NOT_FOR_TWINS: Final = ("hosts", "cloud_file", "private_cidr", "public_cidr")
_MAX_OBSTACLES: Final = 20


class TwinOptionInvalid(errors.Invalid):
    code, message = "twin_option_invalid", "{reason}"


class CloudExists(errors.Conflict):
    code = "cloud_exists"
    message = (
        "{path} has a cloud already: start it without --from-nova, replace it with --fresh,"
        " or choose another directory with --state-dir."
    )


class TwinNotWritten(errors.Unavailable):
    code, message = "twin_not_written", "The twin cannot be written to {path}: {reason}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add --from-nova, and the options that say where Nova's databases are."""
    text = "make a simulated twin of the Nova with this nova.conf; repeatable; first start only"
    parser.add_argument("--from-nova", type=Path, action="append", default=[], metavar="FILE", help=text)
    for name, what in (("api", "Nova's API"), ("placement", "Placement's")):
        text = f"{what} database for --from-nova (default: [{name}_database] connection of its files)"
        parser.add_argument(f"--{name}-database", metavar="URL", help=text)
    nova_options.add_cell_options(parser)


def check_arguments(arguments: argparse.Namespace, path: Path) -> None:
    """Raise TwinOptionInvalid or CloudExists unless all options apply to the cloud that will run in `path`."""
    if not arguments.from_nova:
        for name in (name for name in _NEEDS_NOVA if getattr(arguments, name)):
            raise TwinOptionInvalid(reason=f"--{name.replace('_', '-')} needs --from-nova.")
        if arguments.fresh or not _has_twin(path):
            return
    elif not arguments.fresh:
        _require_no_cloud(path)
    given = [f"--{name.replace('_', '-')}" for name in _NOT_FOR_TWINS if getattr(arguments, name)]
    for option in given + ["--guests qemu"] * (arguments.guests == QEMU):
        raise TwinOptionInvalid(reason=f"{option} does not apply to a twin, which simulates Nova's hosts and networks.")


def read(path: Path) -> Twin | None:
    """Return the twin in a state directory, or None if its cloud is no twin. Raises StateDirDamaged."""
    if not _has_twin(path):
        return None
    import msgspec

    from kilonova.conf.twin import Twin

    try:
        return msgspec.json.decode((path / TWIN_DESCRIPTION).read_bytes(), type=Twin)
    except (OSError, msgspec.DecodeError) as error:
        raise state_dir.StateDirDamaged(path=str(path / TWIN_DESCRIPTION), reason=error) from error


def create(arguments: argparse.Namespace, path: Path, try_options: Trial) -> tuple[StateDir, list[str]]:
    """Copy Nova's cloud into a state directory. Return the directory with its lock, and lines about the copy.

    try_options: checks the twin's configuration file. If that or the copy fails, the state directory is unchanged.
    """
    import msgspec

    from kilonova.takeover.twin import builder

    sources, options = _read_nova_files(arguments)
    try:
        with tempfile.TemporaryDirectory(prefix="kilonova-twin-") as name:
            draft = Path(name)
            _write_options(draft / TWIN_OPTIONS, options, try_options)
            twin, report = builder.build(sources, draft, _show_progress)
            (draft / TWIN_DESCRIPTION).write_bytes(msgspec.json.encode(twin))
            directory = _install(draft, path, fresh=arguments.fresh)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise TwinNotWritten(path=error.filename or f"{path} or {tempfile.gettempdir()}", reason=reason) from error
    finally:
        _show_progress("", 0, 0)
    return directory, _describe(twin, report, options.notes)


def _has_twin(path: Path) -> bool:
    return bool(state_dir.read_stored_state(path)) and (path / TWIN_DESCRIPTION).exists()


def _require_no_cloud(path: Path) -> None:
    if "hosts" in state_dir.read_stored_state(path) or _has_twin(path):
        raise CloudExists(path=str(path))


def _read_nova_files(arguments: argparse.Namespace) -> tuple[Sources, CarriedOptions]:
    from kilonova.conf.load import load
    from kilonova.core import liveness
    from kilonova.takeover.source import NovaUrls
    from kilonova.takeover.twin import builder, options

    files = [path.absolute() for path in arguments.from_nova]
    overrides: dict[str, Any] = {"api_database.connection": arguments.api_database} if arguments.api_database else {}
    conf, placement_conf = load(files, overrides, warn=False), load(files, application="placement", warn=False)
    urls = NovaUrls.from_conf(conf, nova_options.get_cell_urls(arguments), use_mappings=arguments.use_cell_mappings)
    if not (placement := arguments.placement_database or placement_conf.placement_database.connection):
        reason = "Name Placement's database with --placement-database URL, or add --from-nova placement.conf."
        raise TwinOptionInvalid(reason=reason)
    down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
    return builder.Sources(urls, placement, down_time), options.carry_over(files, conf, placement_conf)


def _write_options(path: Path, options: CarriedOptions, try_options: Trial) -> None:
    """Write and check the twin's configuration file. An error names the line in Nova's file."""
    from kilonova.conf.twin import Twin

    path.write_text(options.text, encoding="utf-8")
    try:
        try_options(path, Twin())
    except errors.Invalid as error:
        place = re.compile(re.escape(f"{path}:") + r"(\d+)")
        text = place.sub(lambda match: options.origins.get(int(match[1]), match[0]), error.text)
        raise TwinOptionInvalid(reason=text) from error


def _install(draft: Path, path: Path, *, fresh: bool) -> StateDir:
    directory = state_dir.acquire(path, fresh=fresh)
    try:
        _require_no_cloud(path)  # one may have been created during the copy
        for name in (TWIN_ARCHIVE, TWIN_OPTIONS, TWIN_DESCRIPTION):
            with (draft / name).open("rb") as source, state_dir.open_private(path / name) as target:
                shutil.copyfileobj(source, target)
    except BaseException:
        directory.__exit__()
        raise
    return directory


def _show_progress(what: str, done: int, total: int) -> None:
    """Replace the terminal's current line. Without `what`, clear it."""
    if sys.stderr.isatty():
        print("\r\033[K" + (f"Copying {what}: {done} of {total}" if what else ""), end="", file=sys.stderr, flush=True)


def _describe(twin: Twin, report: Report, notes: list[str]) -> list[str]:
    from kilonova.core.escaping import to_printable
    from kilonova.core.humanize import format_count

    counts = [format_count(len(twin.cells), "cell"), format_count(twin.host_count, "host")]
    counts += [
        format_count(report.copied[f"{kind}s"], kind) for kind in ("server", "flavor", "aggregate", "server group")
    ]
    lines = [f"Copied from Nova: {', '.join(counts)}."]
    if twin.down_hosts:
        lines.append(f"Down in Nova, and so in the twin: {', '.join(twin.down_hosts)}.")
    lines += [f"Not copied: {row.subject}: {row.problem}" for row in report.obstacles[:_MAX_OBSTACLES]]
    if more := len(report.obstacles[_MAX_OBSTACLES:]):
        lines.append(f"Not copied: {more} more, which `kilonova import nova --dry-run` lists.")
    lines += [f"Note: {text}" for text in (*report.warnings, *notes)]
    return [*map(to_printable, lines), ""]
