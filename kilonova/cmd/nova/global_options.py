"""The options that all of Nova's programs have, and the configuration files that they read without any."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any, Final

from kilonova import __version__
from kilonova.cmd.support import config_options
from kilonova.conf.errors import ConfigError

NOVA_VERSION: Final = "34.0.0"
"""The release of Nova that the programs replace. Scripts compare the output of --version with Nova's releases."""

EXIT_FAILED: Final = 255
"""Nova's exit code for an unexpected error."""

_SYSTEM_FOLDERS: Final = (Path("/etc/nova"), Path("/etc"))
_LOG_SWITCHES: Final = {
    "debug": "log debug messages",
    "use-syslog": "log to syslog",
    "use-journal": "log to systemd's journal",
    "use-json": "log in JSON",
}
_LOG_VALUES: Final = {
    ("--log-file", "--logfile"): "log file",
    ("--log-dir", "--logdir"): "directory of the log file",
    ("--log-config-append", "--log-config", "--log_config"): "configuration file of Python's logging",
    ("--log-date-format",): "format of the times in the log",
    ("--syslog-log-facility",): "facility of syslog",
}


class ConfigDirMissing(ConfigError):
    """--config-dir does not name a directory."""


def build_parser(program: str, description: str) -> argparse.ArgumentParser:
    """Build a parser with the options of oslo.config and oslo.log."""
    parser = argparse.ArgumentParser(prog=program, description=description, allow_abbrev=False)
    add = parser.add_argument
    add("--version", action="version", version=NOVA_VERSION, help="print the release of Nova that this one replaces")
    text = f"configuration file to read; repeatable (default nova.conf and {program}.conf in /etc/nova)"
    add("--config-file", dest="sources", action="append", type=Path, default=[], metavar="FILE", help=text)
    text = f"directory of *.conf files to read; repeatable (default nova.conf.d and {program}.conf.d in /etc/nova)"
    add("--config-dir", dest="sources", action="append", metavar="DIR", help=text)  # text, unlike --config-file
    for name, text in _LOG_SWITCHES.items():
        add_switch(parser, name, text, *(["-d"] if name == "debug" else []))
    for names, text in _LOG_VALUES.items():
        add(*names, metavar="VALUE", help=text)
    return parser


def add_switch(parser: argparse.ArgumentParser, name: str, text: str, *aliases: str) -> None:
    """Add a boolean option in the form of oslo.config: `--NAME` and `--noNAME`. Its default is None."""
    dest = name.replace("-", "_")
    parser.add_argument(f"--{name}", *aliases, dest=dest, action="store_true", default=None, help=text)
    parser.add_argument(f"--no{name}", dest=dest, action="store_false", default=None, help=argparse.SUPPRESS)


def read_log_options(arguments: argparse.Namespace) -> dict[str, Any]:
    """Return the logging options of the command line, by their names in `[DEFAULT]`."""
    flags = (*_LOG_SWITCHES, *(names[0].removeprefix("--") for names in _LOG_VALUES))
    names = (flag.replace("-", "_") for flag in flags)
    return {name: value for name in names if (value := getattr(arguments, name)) is not None}


def list_files(program: str, arguments: argparse.Namespace) -> list[Path]:
    """Return the configuration files in oslo.config's order. Raises ConfigDirMissing.

    Without --config-file the default files come first, and without --config-dir the files of the default directories.
    """
    from oslo_config import cfg

    given: list[Path | str] = arguments.sources
    sources: list[Path | str] = []
    if not any(isinstance(source, Path) for source in given):
        sources += _find_default_files(program)
    if not any(isinstance(source, str) for source in given):
        sources += cfg.find_config_dirs(project="nova", prog=program)
    return [path for one in (*sources, *given) for path in ([one] if isinstance(one, Path) else _list_directory(one))]


def _find_default_files(program: str) -> list[Path]:
    """Leave out the file that locks Nova's nova-compute out of an adopted host, and take the one that it hides."""
    from oslo_config import cfg

    from kilonova.virt.libvirt.host import compute_id

    found = [*map(Path, cfg.find_config_files(project="nova", prog=program))]
    if found and compute_id.is_lock(found[-1]):
        hidden = (folder / found[-1].name for folder in _SYSTEM_FOLDERS)
        found[-1:] = [path for path in hidden if path.exists()][:1]
    return found


def uses_own_file(arguments: argparse.Namespace) -> bool:
    """Return whether `nova-manage` and `nova-status` read Kilonova's default file, which has precedence over Nova's."""
    return not arguments.sources and config_options.may_exist(config_options.DEFAULT_FILE)


def format_version() -> str:
    """Return the output of the category `version`."""
    return f"{NOVA_VERSION}-kilonova{__version__}"


def _list_directory(name: str) -> list[Path]:
    directory = Path(name).expanduser()
    if not name or not directory.is_dir():
        raise ConfigDirMissing(f"--config-dir takes a directory, but got {name or 'nothing'}.")
    try:
        return sorted(path for path in directory.iterdir() if path.match("[!.]*.conf"))
    except OSError as error:
        raise ConfigError(f"The directory {name} cannot be read: {(error.strerror or str(error)).lower()}.") from None
