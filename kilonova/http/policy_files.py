"""Finds mistakes in policy files, which oslo.policy passes over or reports without the file and the line."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Collection, Iterator
from difflib import get_close_matches
from functools import lru_cache
from typing import Any, Final

from oslo_policy import _parser

from kilonova.conf.errors import ConfigError
from kilonova.core import lazy_imports, text_files
from kilonova.core.data_classes import dataclass
from kilonova.core.text_files import FileInvalid

with lazy_imports.postpone():
    import yaml

    from kilonova.core import yaml_documents

LOG = logging.getLogger(__name__)

_NAMESPACES: Final = ("os_compute_api", "compute", "network", "placement", "scheduler")
"""The prefixes of rules. Services may share a file, and each checks the names with its own prefixes."""
_PLACEMENT_BASE_RULES: Final = ("admin_or_service_api", "admin_or_project_reader_or_service_api")

# The library logs a traceback for a rule that it cannot parse. `check` logs the file and the line instead.
logging.getLogger(_parser.__name__).addFilter(lambda record: "Failed to understand" not in str(record.msg))

Version = tuple[str, int, int]
"""A file's path, time of modification and size."""


@dataclass(frozen=True)
class _Entry:
    version: Version
    line: int
    name: str
    text: str


def list_files(conf: Any, policy_file: str) -> tuple[Version, ...]:
    """Return the policy files in the order of reading. Raises ConfigError if a configured one does not exist."""
    paths = [path] if policy_file and (path := conf.find_file(policy_file)) else []
    if not paths and policy_file and _is_set(conf, "policy_file"):
        places = "" if os.path.isabs(policy_file) else " beside the configuration files or in /etc/kilonova"
        raise ConfigError(f"[oslo_policy] policy_file names {policy_file}, which does not exist{places}.")
    try:
        for name in conf.oslo_policy.policy_dirs:
            if directory := conf.find_file(name):
                found = (entry for entry in os.scandir(directory) if not entry.is_dir())
                paths += sorted(entry.path for entry in found if not entry.name.startswith("."))
            elif _is_set(conf, "policy_dirs"):
                _warn_once(f"[oslo_policy] policy_dirs names {name}, which does not exist.", tuple(conf.config_file))
        return tuple((path, (status := os.stat(path)).st_mtime_ns, status.st_size) for path in paths)
    except OSError as error:
        raise ConfigError(f"{error.filename}: {(error.strerror or str(error)).lower()}.") from None


def _is_set(conf: Any, name: str) -> bool:
    return bool(conf.get_location(name, "oslo_policy").location.is_user_controlled)


def check(files: Collection[Version], own: Collection[str], others: Collection[str], kinds: Collection[str]) -> None:
    """Log a warning for each rule that cannot do what it says. Raises ConfigError if a file is malformed.

    own: the names of the service's rules.
    others: all valid names, including deprecated ones.
    kinds: the words that may come before the colon of a check.
    """
    try:
        entries = [entry for version in files for entry in _read_entries(version)]
    except FileInvalid as error:
        raise ConfigError(f"{error}.") from None
    known = {*others, *_PLACEMENT_BASE_RULES, "default"}
    defined = known | {entry.name for entry in entries}
    known |= {name for entry in entries for name in re.findall(r"\brule:([^\s)]+)", entry.text)}
    foreign = tuple({f"{prefix}:" for prefix in _NAMESPACES} - {f"{name.partition(':')[0]}:" for name in own})
    seen: dict[tuple[Version, str], _Entry] = {}
    for entry in entries:
        problems = list(_find_problems(entry.text, defined, foreign, kinds))
        if entry.name not in known and not entry.name.startswith(foreign):
            similar = "".join(f" (did you mean {name}?)" for name in get_close_matches(entry.name, others, 1, 0.9))
            problems.append(f"is unknown and has no effect{similar}")
        if (first := seen.setdefault((entry.version, entry.name), entry)).text != entry.text:
            problems.append(f"replaces the one in line {first.line}")
        for problem in problems:
            _warn_once(f"{entry.version[0]}:{entry.line}: The rule {entry.name} {problem}.", entry.version)


def _find_problems(text: str, defined: set[str], foreign: tuple[str, ...], kinds: Collection[str]) -> Iterator[str]:
    if "!" not in text and "!" in str(_parser.parse_rule(text)):
        yield "has a syntax error, so it or a part of it allows nobody"
        return
    for kind, match in re.findall(r"(?:^|[\s(])([A-Za-z_]\w*):([^\s)]*)", text):
        if kind == "rule" and match not in defined and not match.startswith(foreign):
            yield f"refers to the rule {match}, which is not defined"
        elif kind not in kinds:
            yield f"checks {kind}, which callers do not have"


def _read_entries(version: Version) -> Iterator[_Entry]:
    path = version[0]
    text = text_files.read_text(path)
    text_files.check_locale(path, text)
    yaml_documents.construct(path, yaml_documents.compose(path, text))  # as oslo.policy will
    root = yaml_documents.compose(path, text)
    if root is None or root.value in ("", []):
        return
    if not isinstance(root, yaml.MappingNode):
        raise FileInvalid(path, root.start_mark.line + 1, 'a policy file has lines of the form "name": "rule"')
    for key, value in root.value:
        # oslo.policy takes a missing value, and an unquoted ! (which YAML reads as one), to allow everybody.
        if (rule := _to_text(value)) is None or not key.tag.endswith(":str"):
            cause = 'the rule must be a text in quotes, such as "role:admin", "!" for nobody or "@" for everybody'
            raise FileInvalid(path, key.start_mark.line + 1, cause)
        yield _Entry(version, key.start_mark.line + 1, key.value, rule)


def _to_text(node: Any, operators: tuple[str, ...] = (" or ", " and ")) -> str | None:
    """Return the text of a rule, which may have the old form of nested lists; None if the node is no rule."""
    if isinstance(node, yaml.SequenceNode) and operators:
        parts = [_to_text(item, operators[1:]) for item in node.value]
        return None if None in parts else operators[0].join(filter(None, parts))
    return str(node.value) if node.tag.endswith(":str") and (node.value or node.style) else None


@lru_cache(maxsize=1024)
def _warn_once(message: str, _version: object) -> None:
    """Log a message once for each version of a file, although the services of a process all check that file."""
    LOG.warning("%s", message)
