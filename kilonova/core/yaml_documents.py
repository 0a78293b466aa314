"""Parses YAML in linear time, and converts every error of PyYAML into one that gives the file, the line and the cause.

An error never quotes the file, which could contain a secret.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, Final

import yaml

from kilonova.core.text_files import FileInvalid, read_text

_MAX_DEPTH: Final = 64
"""Of lists and mappings, also through aliases. The scanner's work for each token grows with the depth."""
_TOO_DEEP: Final = f"values are nested more than {_MAX_DEPTH} levels deep"
_MAX_EXPANSION: Final = 200_000
"""How many more values than characters a document may have, since aliases let a short one stand for very many."""
_CHARACTERS_PER_VALUE: Final = 50
_MAX_DIGITS: Final = 1000
"""PyYAML takes quadratic time for a number such as 1:0:0:0."""


class _Loader(yaml.SafeLoader):
    """A loader that measures each node as if its aliases were written out."""

    def __init__(self, path: str | Path, text: str) -> None:
        super().__init__(text)
        self._path, self._max_size, self._depth = path, len(text) + _MAX_EXPANSION, 0
        self._measures: dict[yaml.Node, tuple[int, int]] = {}
        """The size and the height of each node that is complete."""

    def _fail(self, mark: Any, cause: str) -> FileInvalid:
        return FileInvalid(self._path, mark.line + 1, cause)

    def fetch_flow_collection_start(self, token_class: Any) -> None:
        if self.flow_level >= _MAX_DEPTH:  # the scanner reads ahead of `compose_node`
            raise self._fail(self.get_mark(), _TOO_DEEP)
        super().fetch_flow_collection_start(token_class)

    def compose_node(self, parent: Any, index: Any) -> Any:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        if self._depth >= _MAX_DEPTH:
            raise self._fail(event.start_mark, _TOO_DEEP)
        self._depth += 1
        node: Any = super().compose_node(parent, index)
        self._depth -= 1
        if not isinstance(event, yaml.AliasEvent):
            self._measures[node] = self._measure(node)
        elif node not in self._measures:
            raise self._fail(event.start_mark, "an alias is inside the value that it stands for")
        return node

    def _measure(self, node: yaml.Node) -> tuple[int, int]:
        if isinstance(node, yaml.ScalarNode):
            try:  # JSON writes some characters as two escapes
                node.value = node.value.encode("utf-16", "surrogatepass").decode("utf-16")
            except UnicodeError:
                raise self._fail(node.start_mark, "an escape stands for no valid character") from None
            return 1 + len(node.value) // _CHARACTERS_PER_VALUE, 1
        children = node.value if isinstance(node, yaml.SequenceNode) else [one for pair in node.value for one in pair]
        size = 1 + sum(self._measures[child][0] for child in children)
        height = 1 + max((self._measures[child][1] for child in children), default=0)
        if size > self._max_size:
            raise self._fail(node.start_mark, f"aliases stand for more than {_MAX_EXPANSION} values")
        if height > _MAX_DEPTH:
            raise self._fail(node.start_mark, f"aliases nest values more than {_MAX_DEPTH} levels deep")
        return size, height

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        if node.tag.endswith((":int", ":float")) and len(node.value) > _MAX_DIGITS:
            raise self._fail(node.start_mark, "this is not valid YAML: a number is too large")
        try:
            return super().construct_object(node, deep)
        except (FileInvalid, yaml.YAMLError):
            raise
        except (ValueError, ArithmeticError, LookupError, AttributeError, TypeError):
            cause = "this is not valid YAML: a value is malformed for its type, and needs quotes if it is text"
            raise self._fail(node.start_mark, cause) from None


def compose(path: str | Path, text: str) -> yaml.Node | None:
    """Return the root node of a document, or None if it is empty. Raises FileInvalid."""
    try:
        loader = _Loader(path, text)
        return loader.get_single_node()
    except FileInvalid:
        raise
    except yaml.YAMLError as error:
        raise explain_error(path, text, error) from None
    except (ValueError, OverflowError):
        raise FileInvalid(path, loader.line + 1, "this is not valid YAML: a number or escape is too large") from None


def construct(path: str | Path, node: yaml.Node | None) -> Any:
    """Return the value of a node from `compose`. This applies `<<` to its mappings. Raises FileInvalid."""
    try:
        return None if node is None else _Loader(path, "").construct_document(node)
    except yaml.YAMLError as error:
        raise explain_error(path, "", error) from None


def read(path: str | Path) -> Any:
    """Return the document in a YAML file. Raises FileInvalid."""
    return construct(path, compose(path, read_text(path)))


def explain_error(path: str | Path, text: str, error: yaml.YAMLError) -> FileInvalid:
    """Convert the error that PyYAML raised for the text of a file."""
    mark, problem = getattr(error, "problem_mark", None), getattr(error, "problem", None) or ""
    if mark is None:
        position = getattr(error, "position", None)  # of a control character
        line = None if position is None else text.count("\n", 0, position) + 1
        return FileInvalid(path, line, f"this is not valid YAML: {getattr(error, 'reason', 'a value is malformed')}")
    context = getattr(error, "context", None) or ""
    if "'\\t'" in problem:
        problem = "indent with spaces, not with a tab"
    elif re.search("cannot start any token|alias|anchor|tag|mapping values are not", f"{context} {problem}"):
        problem = "check the indentation, and quote a value that has a colon or starts with a special character"
    problem = re.sub(r",? but (found|got) '.'| '.'$", "", problem)
    start = getattr(error, "context_mark", None)
    if start is not None and re.search("simple key|quoted scalar", context):
        mark = start  # PyYAML notices a missing colon or quote only on a later line
    return FileInvalid(path, mark.line + 1, f"this is not valid YAML: {problem}")
