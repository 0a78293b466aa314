"""Every declared option is used by the code, not just copied into a settings object.

Nova's other options are classified (kilonova.conf.review).
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

import kilonova
from kilonova.conf.load import APPLICATIONS

pytestmark = pytest.mark.slow
PACKAGE = Path(kilonova.__file__).parent

# This list may only shrink: each entry is a promise to an operator that is not kept yet.
UNREAD: frozenset[tuple[str, str]] = frozenset()

READ_WHOLE = {"cors", "os_vif_ovs"}  # handed to oslo.middleware and to os-vif as a whole


@cache
def sources() -> tuple[str, ...]:
    """The package's files without the rows themselves."""
    readers = ("load.py", "database_urls.py", "review.py", "service_clients.py", "takeover_settings.py")
    paths = [path for path in PACKAGE.rglob("*.py") if PACKAGE / "conf" not in path.parents or path.name in readers]
    return tuple(path.read_text(encoding="utf-8") for path in paths)


@cache
def attributes() -> frozenset[tuple[str, str]]:
    """Every `a.b` in the files; of `a.b.c` both pairs."""
    return frozenset(pair for text in sources() for pair in re.findall(r"\b(\w+)(?=\.(\w+))", text))


@cache
def settings() -> frozenset[str]:
    """The words of files that take options over by their names, in a loop or as fields of the same name."""
    copying = (text for text in sources() if "getattr(conf" in text or "getattr(options" in text)
    return frozenset(word for text in copying for word in re.findall(r"\w+", text))


def is_read(group: str, name: str) -> bool:
    """Whether a file reads `conf.name`, `….group.name`, or `group.name`/`options.name` of a group at hand."""
    owners = ("conf", "DEFAULT") if group == "DEFAULT" else (group, "group", "options")
    return any((owner, name) in attributes() for owner in owners) or name in settings()


@cache
def unread() -> set[tuple[str, str]]:
    return {
        (group, option.dest)
        for rows in APPLICATIONS.values()
        for group, options in rows.items()
        for option in options
        if group not in READ_WHOLE and not is_read(group, option.dest)
    }


def test_nothing_is_declared_that_nobody_reads() -> None:
    assert unread() - UNREAD == set()


def test_the_list_of_unread_options_has_no_entry_that_is_read() -> None:
    assert UNREAD - unread() == set()


# -- values that are copied into settings ------------------------------------------------------------------------------


def _names(tree: ast.AST) -> Iterator[tuple[str, ast.AST]]:
    """Yield the names that are read as attributes, or given as strings to `getattr` and the like."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Load):
            yield node.attr, node
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value, node


def _dataclasses(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.ClassDef) and any("dataclass" in ast.dump(one) for one in node.decorator_list):
            yield node.name


def _declared_fields(tree: ast.AST) -> Iterator[tuple[str, str]]:
    """The option and the field of each `field: T = option("group.name")`."""
    for node in ast.walk(tree):
        if (
            isinstance(node, ast.AnnAssign)
            and isinstance(node.value, ast.Call)
            and ast.unparse(node.value.func) == "option"
        ):
            yield node.value.args[0].value.partition(".")[2], node.target.id


def _copies(tree: ast.AST, classes: set[str]) -> Iterator[tuple[ast.AST, str]]:
    """The attributes in `Settings(field=conf.group.option)`, each with its field."""
    for function in ast.walk(tree):
        if isinstance(function, ast.FunctionDef) and any(one.arg == "conf" for one in function.args.args):
            for call in ast.walk(function):
                if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and call.func.id in classes:
                    for keyword in call.keywords:
                        yield from ((node, str(keyword.arg)) for _, node in _names(keyword.value))


def only_copied(texts: tuple[str, ...]) -> set[str]:
    """Options that end in a field of a dataclass which nobody reads."""
    trees = [ast.parse(text) for text in texts]
    classes = {"cls", "read_settings"}.union(*map(_dataclasses, trees))
    fields = {id(node): field for tree in trees for node, field in _copies(tree, classes)}
    read: set[str] = set()
    copied: dict[str, set[str]] = {}
    for name, field in (pair for tree in trees for pair in _declared_fields(tree)):
        copied.setdefault(name, set()).add(field)
    for name, node in (found for tree in trees for found in _names(tree)):
        if id(node) in fields:
            copied.setdefault(name, set()).add(fields[id(node)])
        else:
            read.add(name)
    return {option for option, into in copied.items() if read.isdisjoint({option, *into})}


def test_no_option_is_only_copied_into_settings_that_nobody_reads() -> None:
    groups = (options for rows in APPLICATIONS.values() for group, options in rows.items() if group not in READ_WHOLE)
    declared = {option.dest for options in groups for option in options}
    assert only_copied(sources()) & declared == set()


@pytest.mark.parametrize(
    ("use", "found"),
    [
        ("", {"limit", "size"}),
        ("settings.most", {"size"}),
        ("settings.most + getattr(settings, 'size')", set()),
    ],
)
def test_a_copy_alone_is_no_effect(use: str, found: set[str]) -> None:
    settings = """
@dataclass(frozen=True)
class Settings:
    most: int = option("group.limit")
    size: int

def from_conf(conf):
    return read_settings(Settings, conf, size=conf.group.size)
"""
    assert only_copied((settings, use)) & {"limit", "size"} == found
