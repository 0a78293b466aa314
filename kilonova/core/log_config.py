"""Checks of the logging options, and the logging configuration file that `log_config_append` names."""

from __future__ import annotations

import ast
import configparser
import importlib.util
import logging
import logging.handlers
import os
import pkgutil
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
        if level not in logging.getLevelNamesMapping() and not (level.isdecimal() and len(level) < 10):
            reason = f"{pair!r} is not a logger with a level, such as amqp=WARNING"
            raise LoggingConfigInvalid(where="[DEFAULT] default_log_levels", reason=reason)


def has_journal() -> bool:
    """Return whether the package is installed with which oslo.log writes to systemd's journal."""
    return importlib.util.find_spec("systemd") is not None


def _read(path: str) -> str:
    try:
        text = text_files.read_text(path, allow_bom=False)
        text_files.check_locale(path, text)
    except text_files.FileInvalid as error:
        raise LoggingConfigInvalid(f"[DEFAULT] log_config_append cannot be used: {error}.") from None
    return text


def check_file(path: str) -> None:
    """Raise LoggingConfigInvalid for a faulty logging file. Applying it would create files and open connections."""
    parser, text, section = configparser.ConfigParser(), _read(path), ""
    try:
        parser.read_string(text)
        keys = {kind: _split(parser[f"{kind}s"]["keys"]) for kind in ("formatter", "handler", "logger")}
        if "root" not in keys["logger"]:
            raise KeyError("root")
        for section in (f"{kind}_{name}" for kind, names in keys.items() for name in names):
            _check_section(parser[section], keys)
    except Exception as error:  # importing a class can raise any error
        raise LoggingConfigInvalid(f"{_explain(path, text, error, section)}.") from None


def _split(names: str) -> list[str]:
    return [name.strip() for name in names.split(",")] if names else []


def _check_section(section: configparser.SectionProxy, keys: dict[str, list[str]]) -> None:
    is_logger, is_handler = section.name.startswith("logger_"), section.name.startswith("handler_")
    logging.NullHandler(section.get("level", "NOTSET"))  # raises for an unknown level
    handlers = set(_split(section["handlers"] if is_logger else "")) - set(keys["handler"])
    if unknown := handlers | (set(_split(section.get("formatter", ""))) - set(keys["formatter"])):
        raise KeyError(min(unknown))
    if is_logger and section.name != "logger_root" and "qualname" not in section:
        raise KeyError("qualname")
    name = section["class"] if is_handler else section.get("class") or "Formatter"
    kind = pkgutil.resolve_name(f"logging.{name}" if hasattr(logging, name.partition(".")[0]) else name)
    if not (is_logger or is_handler):
        kind(section.get("format", raw=True), section.get("datefmt", raw=True), section.get("style", "%", raw=True))
    if is_handler:
        match ast.parse(section.get("args", "()").strip(), "args", "eval").body:
            case ast.Tuple([ast.Constant(str(file)), *_]) if logging.FileHandler in getattr(kind, "__mro__", ()):
                os.stat(os.path.dirname(os.path.abspath(file)))


def apply_file(conf: Any, service: str) -> None:
    """Configure logging from the file in `log_config_append`. Raises LoggingConfigInvalid.

    Unless the file has the logger `kilonova`, the settings of Nova's or Placement's logger apply to it.
    """
    from oslo_log import log as oslo_log

    path = conf.log_config_append
    text = _read(path)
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


def _explain(path: str, text: str, error: BaseException, section: str = "") -> text_files.FileInvalid:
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
    section = section or _find_section(error)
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
