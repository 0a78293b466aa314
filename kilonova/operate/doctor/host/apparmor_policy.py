"""Finds out whether an AppArmor profile may read a file: from the kernel, or from the source of the profile."""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.disk_images import subprocesses

_KERNEL: Final = Path("/sys/kernel/security/apparmor")
_FILE_CLASS: Final = b"\x02"
_MAY_READ: Final = 4

_COMMENT: Final = re.compile(r"(^|(?<=[\s,]))#.*", re.MULTILINE)
_ASSIGNMENT: Final = re.compile(r"^\s*@\{(\w+)\}\s*\+?=(.*)", re.MULTILINE)
_VARIABLE: Final = re.compile(r"@\{(\w+)\}")
_WORD: Final = re.compile(r'"[^"]*",?|(?:\\.|\S)+')
_GLOB: Final = re.compile(r"\\.|\[[^]]+\]|\*\*|.")
_WILDCARDS: Final = {"**": ".*", "*": "[^/]*", "?": "[^/]", "{": "(?:", "}": ")"}
_QUALIFIERS: Final = ("audit", "allow", "deny", "file", "other")
_MAX_NESTING: Final = 20


def query_kernel(profile: str, path: Path) -> bool | None:
    """Return whether a loaded profile may read a file; None if it is not loaded. Every user may ask.

    Raises OSError if the kernel's interface is not available.
    """
    descriptor = os.open(_KERNEL / ".access", os.O_RDWR)
    try:
        os.write(descriptor, b"label\0" + profile.encode() + b"\0" + _FILE_CLASS + os.fsencode(path))
        masks = dict(line.split() for line in os.read(descriptor, 4096).decode().splitlines())
    except FileNotFoundError:
        return None
    finally:
        os.close(descriptor)
    return bool(int(masks["allow"], 16) & ~int(masks["deny"], 16) & _MAY_READ) or _only_complains(profile)


def _only_complains(profile: str) -> bool:
    for directory in (_KERNEL / "policy/profiles").glob("*"):
        with suppress(OSError):  # the profile of a guest may just have been removed
            if (directory / "name").read_text().strip() == profile:
                return (directory / "mode").read_text().strip() == "complain"
    return False


def read_source(file: Path) -> str:
    """Return the source of a profile with all files that it includes. Loads nothing. Raises OSError."""
    return subprocesses.run("apparmor_parser", "--preprocess", file).decode(errors="replace")


def may_read(source: str, path: Path) -> bool:
    """Return whether the profile in a result of `read_source` may read a file that belongs to another user."""
    source = _COMMENT.sub("", source)
    variables = defaultdict[str, list[str]](list)
    for name, values in _ASSIGNMENT.findall(source):
        variables[name] += [value.strip('"') for value in _WORD.findall(values)]
    is_allowed = bool(re.search(r"^\s*(profile\s|/).*flags\s*=\s*\([^)]*\bcomplain\b", source, re.MULTILINE))
    for rule in _iter_rules(_ASSIGNMENT.sub("", source)):
        words = [word for word in rule if word not in _QUALIFIERS]
        if (not words and "file" in rule) or _is_read_rule(words, variables, path):
            if "deny" in rule:
                return False
            is_allowed = True
    return is_allowed


def _iter_rules(source: str) -> Iterator[list[str]]:
    """Yield the words of each rule of the outermost profiles, but not those of their child profiles."""
    depth, words = 0, list[str]()
    for word in _WORD.findall(source):
        if word.endswith("{") or word == "}":
            depth, words = depth + (-1 if word == "}" else 1), []
            continue
        words += [word.removesuffix(",").strip('"')] if word != "," else []
        if word.endswith(","):
            if depth == 1:
                yield words
            words = []


def _is_read_rule(words: list[str], variables: Mapping[str, list[str]], path: Path) -> bool:
    """Return whether the words are a pattern that matches the path, and permissions with `r`, in either order."""
    if len(words) != 2:
        return False
    pattern, permissions = words if words[0].startswith(("/", "@")) else reversed(words)
    if not (pattern.startswith(("/", "@")) and re.fullmatch(r"[waklmixpcuPCU]*r[rwaklmixpcuPCU]*", permissions)):
        return False
    for _ in range(_MAX_NESTING):
        pattern = _VARIABLE.sub(lambda found: "{" + ",".join(variables.get(found[1], [found[1]])) + "}", pattern)
    try:
        return re.fullmatch(_translate(pattern), str(path)) is not None
    except re.error:
        return False


def _translate(pattern: str) -> str:
    """Convert a pattern of AppArmor to a regular expression. Repeated slashes, as after `@{sys}`, count as one."""
    depth, parts = 0, []
    for part in _GLOB.findall(pattern):
        depth += (part == "{") - (part == "}")
        if part == "/":
            parts.append("(?:/|(?<=/))")
        elif part == "," and depth:
            parts.append("|")
        else:
            parts.append(_WILDCARDS.get(part) or (part if part.startswith("[") else re.escape(part[-1])))
    return "".join(parts)
