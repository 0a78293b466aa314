"""The lines of configuration files, so that messages can name the file and the line of an option.

Messages never quote a whole line, because it could contain a secret.
"""

from __future__ import annotations

import io
import math
import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import field
from typing import Any, Final

from oslo_config import cfg, iniparser

from kilonova.conf.applications import DECLARED
from kilonova.conf.errors import ConfigError
from kilonova.conf.nova_options import DEPRECATED_NAMES, FACTS
from kilonova.core import text_files
from kilonova.core.data_classes import dataclass
from kilonova.core.url_masking import mask_database_url

_SYNTAX_ERRORS: Final = {
    "No ':' or '=' found in assignment": "the line has no = between an option and its value",
    "Key cannot be empty": "the line has no option before the =",
    "Unexpected continuation line": "the line is indented, but continues no value",
    "Invalid section (must end with ])": "the line of a group must end with ]",
    "Empty section name": "the group has no name",
    "Section must be started before assignment": "an option needs a line with its group above it, such as [DEFAULT]",
}


@dataclass(frozen=True)
class Assignment:
    """An option as a file sets it. group: in lower case except for DEFAULT, as oslo.config reads it."""

    path: str
    line: int
    group: str
    name: str
    value: str = field(repr=False)

    @property
    def key(self) -> str:
        """The option's current `group.name`, which differs if the file uses a deprecated name."""
        written = f"{self.group}.{self.name}"
        return DEPRECATED_NAMES.get(written, written)

    @property
    def location(self) -> str:
        return f"{self.path}:{self.line}"


class _Parser(iniparser.BaseParser):  # type: ignore[misc]
    """oslo.config's parser, keeping the line number of each option."""

    def __init__(self, path: str) -> None:
        self.assignments: list[Assignment] = []
        self._path, self._group, self._line = path, "", 0

    def new_section(self, section: str) -> None:
        self._group = section if section == "DEFAULT" else section.lower()

    def _split_key_value(self, line: str) -> Any:
        if not self._group:
            raise self.parse_exc("Section must be started before assignment", self.lineno, line)
        self._line = self.lineno
        return super()._split_key_value(line)

    def assignment(self, key: str, value: list[str]) -> None:
        for number, text in enumerate(value[1:], self._line + 1):
            name = f"{self._group}.{text.partition('=')[0].strip()}"
            if text.startswith("#") or ("=" in text and any(name in known for known in (FACTS, DECLARED))):
                raise self.parse_exc(f"the line is indented, so it would be part of the value of {key}", number, text)
        self.assignments.append(Assignment(self._path, self._line, self._group, key, "\n".join(value)))


def _parse_as_utf8(parser: Any) -> None:
    with open(parser.filename, encoding="utf-8-sig") as file:
        iniparser.BaseParser.parse(parser, file.readlines())


# oslo.config has no setting for this. It uses the locale's encoding, and takes a byte order mark for text.
cfg.ConfigParser.parse = _parse_as_utf8


def read_assignments(paths: Iterable[str]) -> list[Assignment]:
    """Return the options of the files in order. Raises ConfigError if a file cannot be read or parsed."""
    assignments: list[Assignment] = []
    for path in paths:
        parser = _Parser(path)
        try:
            text = text_files.read_text(os.path.expanduser(path))
            parser.parse(io.StringIO(text, newline=None))
        except text_files.FileInvalid as error:
            raise ConfigError(f"{error}.") from None
        except iniparser.ParseError as error:
            raise ConfigError(f"{path}:{error.lineno}: {_SYNTAX_ERRORS.get(error.msg, error.msg)}.") from None
        assignments += parser.assignments
    return assignments


def escape(value: Any) -> Any:
    """Return a value in which oslo.config does not take `$name` for a reference to an option."""
    return value.replace("$", r"\$") if isinstance(value, str) else value


def format_key(key: str) -> str:
    """Format `group.name` as `[group] name`."""
    return "[{}] {}".format(*key.split(".", 1))


def locate(key: str, assignments: Sequence[Assignment]) -> str:
    """Return where the value of an option is set: `file:line`, an environment variable, or an empty string."""
    if (variable := f"OS_{key.replace('.', '__').upper()}") in os.environ:
        return variable
    if not (found := [line for line in assignments if line.key == key]):
        return ""
    last_file = [line for line in found if line.path == found[-1].path]
    return ([line for line in last_file if f"{line.group}.{line.name}" == key] or last_file)[-1].location


def read_value(conf: Any, key: str, assignments: Sequence[Assignment]) -> Any:
    """Return the value of a registered option. Raises ConfigError with its location if the value is invalid."""
    group, _, name = key.partition(".")
    try:
        value = (conf if group == "DEFAULT" else conf[group])[name]
        is_factor = name.endswith(("_ratio", "_multiplier"))  # a duration may be infinite
        if not (isinstance(value, float) and (math.isnan(value) or (is_factor and math.isinf(value)))):
            return value
        cause = "it is not a finite number"
    except (cfg.NoSuchOptError, cfg.NoSuchGroupError, cfg.TemplateSubstitutionError, RecursionError):
        cause = "a $ in its value refers to itself or to no option; write $$ for a dollar sign"
    except (ValueError, cfg.Error) as error:
        cause = describe_invalid(error)
        if any(line.key == key and re.search(r"\s[#;]", line.value) for line in assignments):
            cause += "; a comment needs a line of its own"
    location = _locate_malformed(key, assignments)
    raise ConfigError(f"{location}{': ' if location else ''}{format_key(key)} cannot be used: {cause.rstrip('.')}.")


def describe_invalid(error: Exception) -> str:
    """Return why oslo.config has refused a value, without its description of the option."""
    cause = " ".join(str(error).rpartition(" is not valid: ")[2].split())
    cause = re.sub(r"invalid literal for int\(\) with base 10: (.*)", r"\1 is not a whole number", cause)
    return re.sub(r"could not convert string to float: (.*)", r"\1 is not a number", cause)


def _locate_malformed(key: str, assignments: Sequence[Assignment]) -> str:
    """Return where an option has a value that its type refuses, which for a repeated option need not be the last."""
    if _is_repeatable(key) and not locate(key, ()):
        for line in (line for line in assignments if line.key == key):
            try:
                DECLARED[key].type(line.value)
            except ValueError:
                return line.location
    return locate(key, assignments)


def _is_repeatable(key: str) -> bool:
    return key in DECLARED and bool(DECLARED[key].multi)


def _locate_quoted(key: str, message: str, assignments: Sequence[Assignment]) -> str:
    """Return where an option is set. Of a repeated option, choose the value that the message quotes after its name."""
    if not _is_repeatable(key) or locate(key, ()):
        return locate(key, assignments)
    quote = "".join(message.partition(format_key(key))[2].split()).removeprefix('""')
    objects = [quote[: end.end()] for end in re.finditer("}", quote)]  # one may be an item of a list in the value
    matches: list[tuple[int, int, str]] = []
    for position, line in enumerate(assignments):
        if line.key == key:
            value = "".join(line.value.split())
            found = [text for text in objects if text in value] + [value] * quote.startswith(value)
            matches += [(len(text), position, line.location) for text in found]
    return max(matches)[2] if matches else locate(key, assignments)


def find_option(message: str, paths: Iterable[Any]) -> tuple[str, str]:
    """Return the key and the location of the first option that a message names and that is set, or empty strings.

    A message names an option as `[group] name`, as its first word, or by the database URL that is its value.
    """
    with suppress(ConfigError):
        assignments = read_assignments(map(str, paths))
        keys = [".".join(pair) for pair in re.findall(r"\[(\w+)\] ?(\w+)", message)]
        keys += [line.key for line in assignments if "_" in line.name and message.startswith(f"{line.name} ")]
        urls = (line for line in assignments if line.name == "connection")
        keys += [line.key for line in urls if f"address {mask_database_url(line.value)} " in message]
        for key in keys:
            if location := _locate_quoted(key, message, assignments):
                return key, location
    return "", ""


def has_location(message: str) -> bool:
    """Return whether a message has a `file:line` already."""
    return re.search(r"^\S.*?:\d+: ", message) is not None


def add_location(message: str, paths: Iterable[Any]) -> str:
    """Put `file:line` before a message that has none, and names an option."""
    location = "" if has_location(message) else find_option(message, paths)[1]
    return f"{location}: {message}" if location else message
