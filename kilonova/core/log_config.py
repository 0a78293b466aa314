"""Checks of the logging options, and the logging configuration file that `log_config_append` names."""

from __future__ import annotations

import configparser
import importlib.util
import logging
import re
import sys
import traceback
from collections.abc import Iterable
from typing import Any

from kilonova.core import text_files
from kilonova.core.errors import Invalid


class LoggingConfigInvalid(Invalid):
    code, message = "logging_config_invalid", "{where} cannot be used: {reason}."


def check_levels(pairs: Iterable[str]) -> None:
    """Raise LoggingConfigInvalid unless each entry of `default_log_levels` is LOGGER=LEVEL."""
    for pair in pairs:
        level = pair.partition("=")[2].strip().upper()
        if level not in logging.getLevelNamesMapping() and not level.isdecimal():
            reason = f"{pair!r} is not a logger with a level, such as amqp=WARNING"
            raise LoggingConfigInvalid(where="[DEFAULT] default_log_levels", reason=reason)


def has_journal() -> bool:
    """Return whether the package is installed with which oslo.log writes to systemd's journal."""
    return importlib.util.find_spec("systemd") is not None


def apply_file(conf: Any, service: str) -> None:
    """Configure logging from the file in `log_config_append`. Raises LoggingConfigInvalid.

    Unless the file has the logger `kilonova`, the settings of Nova's or Placement's logger apply to it.
    """
    from oslo_log import log as oslo_log

    path = conf.log_config_append
    try:
        text = text_files.read_text(path, allow_bom=False)
        text_files.check_locale(path, text)
    except text_files.FileInvalid as error:
        raise LoggingConfigInvalid(f"[DEFAULT] log_config_append cannot be used: {error}.") from None
    try:
        oslo_log.setup(conf, service)
    except Exception as error:  # the file contains Python expressions, so any error is possible
        cause = error.__context__ if isinstance(error, oslo_log.LogConfigError) and error.__context__ else error
        raise LoggingConfigInvalid(f"{_explain(path, text, cause)}.") from None
    own = logging.getLogger("kilonova")
    for name in ("placement", "nova") if service.endswith("placement") else ("nova",):
        if not (own.handlers or own.level):
            other = logging.getLogger(name)
            own.handlers, own.propagate = list(other.handlers), other.propagate
            own.setLevel(other.level)
    handlers = [*own.handlers, *(logging.getLogger().handlers if own.propagate else ())]
    if all(isinstance(handler, logging.NullHandler) for handler in handlers):
        sys.stderr.write(f"kilonova: {path} discards the log: give the logger kilonova, nova or root a handler.\n")


def _explain(path: str, text: str, error: BaseException) -> text_files.FileInvalid:
    """Find the line and the cause for an error of `logging.config.fileConfig`."""
    if isinstance(error, RuntimeError) and isinstance(error.__context__, configparser.Error):
        error = error.__context__
    if isinstance(error, configparser.MissingSectionHeaderError):
        return text_files.FileInvalid(path, error.lineno, "a line with a section, such as [loggers], must come first")
    if isinstance(error, configparser.ParsingError):
        return text_files.FileInvalid(path, error.errors[0][0], "the line has no = between an option and its value")
    if isinstance(error, configparser.DuplicateOptionError | configparser.DuplicateSectionError):
        return text_files.FileInvalid(path, error.lineno, "the line repeats an earlier section or option")
    if isinstance(error, KeyError) and (missing := re.fullmatch("(formatter|handler|logger)_.*", str(error.args[0]))):
        keys = re.search(rf"(?ms)^\[{missing[1]}s\].*?^keys", text)
        line = text.count("\n", 0, keys.end()) + 1 if keys else None
        return text_files.FileInvalid(path, line, f"the section [{missing[0]}] is missing")
    section = _find_section(error)
    header = re.search(rf"(?m)^\[{re.escape(section)}\]", text) if section else None
    line = text.count("\n", 0, header.start()) + 1 if header else None
    cause = f"{error} is missing" if isinstance(error, KeyError) else " ".join(str(error).split()).rstrip(".")
    return text_files.FileInvalid(path, line, f"in [{section}], {cause}" if header else cause)


def _find_section(error: BaseException) -> str:
    """Return the section that `logging.config` was reading. Its errors do not say, but its stack frames do."""
    name = ""
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if frame.f_globals.get("__name__") == "logging.config":
            section = frame.f_locals.get("section")
            name = str(frame.f_locals.get("sectname") or getattr(section, "name", name))
    return name
