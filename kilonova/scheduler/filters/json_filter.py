"""JsonFilter: an expression in the hint `query`, e.g. `["and", [">=", "$free_ram_mb", 1024], ["=", "$host", "a"]]`.

`$name.key` is the host's value at that path. Missing values and empty strings are removed from the arguments.
Comparisons compare the first argument with each of the others; with fewer than two arguments they are false. An empty
array is true. An array as the final result is true if one of its elements is.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from typing import Any

from kilonova.core import json
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.scheduler.attributes import MISSING, value_at
from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Check, Filter
from kilonova.scheduler.request import Request
from kilonova.scheduler.verdict import PASS, fail

Arguments = Sequence[Any]
_MAX_DEPTH = 32


def _build_comparison(test: Callable[[Any, Any], bool]) -> Callable[[Arguments], bool]:
    def holds(arguments: Arguments) -> bool:
        if len(arguments) < 2:
            return False
        try:
            return all(test(arguments[0], other) for other in arguments[1:])
        except TypeError:  # a number compared with a string
            return False

    return holds


_OPERATORS: dict[str, Callable[[Arguments], Any]] = {
    "=": _build_comparison(operator.eq),
    "<": _build_comparison(operator.lt),
    ">": _build_comparison(operator.gt),
    "<=": _build_comparison(operator.le),
    ">=": _build_comparison(operator.ge),
    "in": lambda arguments: len(arguments) > 1 and arguments[0] in arguments[1:],
    "not": lambda arguments: [not argument for argument in arguments],
    "or": any,
    "and": all,
}


def _prepare(request: Request) -> Check | None:
    text = (request.spec.scheduler_hints.get("query") or [""])[0]
    if not text:
        return None
    try:
        query = json.loads(text)
    except ValueError:
        raise NoValidHost(reason="The hint query is not JSON in a string.") from None
    if not isinstance(query, list):
        raise NoValidHost(reason="The hint query is not a JSON array.")
    _check_operators(query, 0)
    verdict = fail("it does not satisfy the hint query")
    return lambda state: PASS if _is_true(_evaluate(query, state)) else verdict


def _check_operators(query: list[Any], depth: int) -> None:
    if depth > _MAX_DEPTH:
        raise NoValidHost(reason=f"The hint query is nested more than {_MAX_DEPTH} deep.")
    if query and (not isinstance(query[0], str) or query[0] not in _OPERATORS):
        raise NoValidHost(reason=f"The hint query has an unknown operator: {query[0]}.")
    for part in query[1:]:
        if isinstance(part, list):
            _check_operators(part, depth + 1)


def _evaluate(query: list[Any], state: HostState) -> Any:
    if not query:
        return True
    arguments = [_evaluate_argument(part, state) for part in query[1:]]
    return _OPERATORS[query[0]]([value for value in arguments if value is not MISSING and value != ""])


def _evaluate_argument(part: Any, state: HostState) -> Any:
    if isinstance(part, list):
        return _evaluate(part, state)
    if isinstance(part, str) and part.startswith("$"):
        value = value_at(state, part[1:].split("."))
        return MISSING if value is None else value
    return part


def _is_true(result: Any) -> bool:
    return any(result) if isinstance(result, list) else bool(result)


FILTER = Filter("JsonFilter", _prepare, once=False)
