"""Checks the exchanges that `tests/exchanges.py` has recorded against the schemas that an installed Nova declares.

    .venv-interop/bin/python tests/suites/interop/nova_schemas.py FOLDER

It writes `mismatches.json` and `coverage.json` into the folder. The exit code is 1 if there is a mismatch, or an
operation without a successful exchange.
"""

from __future__ import annotations

import json
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from urllib.parse import parse_qs

from nova.api.openstack.api_version_request import APIVersionRequest
from nova.api.openstack.compute.routes import ROUTE_LIST
from nova.api.validation.validators import _SchemaValidator

Exchange = dict[str, Any]
KNOWN: Final = [
    re.compile(line)
    for line in Path(__file__).with_name("known_mismatches.txt").read_text().splitlines()
    if line and not line.startswith("#")
]


@dataclass(frozen=True)
class Operation:
    """An operation of Nova's API. function: Nova's handler, whose attributes hold the schema declarations."""

    method: str
    path: str
    action: str
    function: Any

    def __str__(self) -> str:
        return f"{self.method} {self.path} {self.action}".strip()


def _operations() -> Iterator[Operation]:
    for path, methods in ROUTE_LIST:
        for method, (factory, name) in () if isinstance(methods, str) else methods.items():
            main, others = factory.args
            if name == "action" and not hasattr(main, name):
                actions = {key: getattr(one, to) for one in (main, *others) for key, to in one.wsgi_actions.items()}
                yield from (Operation(method, path, action, function) for action, function in actions.items())
            elif function := getattr(main, main.wsgi_actions.get(name, name), None):
                yield Operation(method, path, "", function)


OPERATIONS: Final = {op: re.compile("(/[0-9a-f-]+)?" + re.sub(r"\{\w+\}", "[^/]+", op.path)) for op in _operations()}


@cache
def _find(method: str, path: str, action: str) -> Operation | None:
    fitting = (op for op in OPERATIONS if op.method == method and op.action in ("", action))
    return next((op for op in fitting if OPERATIONS[op].fullmatch(path)), None)


@cache
def _validator(op: Operation, part: str, version: str) -> Any:
    schemas = getattr(op.function, f"{part}_schemas", None)
    schema = schemas and schemas(SimpleNamespace(api_version_request=APIVersionRequest(version)))
    return _SchemaValidator(schema or {}, False, part != "request_query").validator


def _error(op: Operation, part: str, version: str, document: Any) -> str:
    """Why the document does not fit Nova's schema; empty if it does."""
    try:
        error = next(_validator(op, part, version).iter_errors(document), None)
    except (TypeError, ValueError, OverflowError, RecursionError) as failure:
        return repr(failure)
    return "" if error is None else f"{error.json_path}: {error.message[-200:]}"


def _document(text: str) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


def mismatches(op: Operation, version: str, exchange: Exchange) -> Iterator[str]:
    """Requests that only one of the two finds valid, and responses that Nova would not give."""
    status, response = exchange["status"], _document(exchange["response"])
    message = response["badRequest"]["message"] if status == 400 else ""
    if status >= 300 and not message.startswith("Invalid input for"):
        return
    query, body = parse_qs(exchange["query"], keep_blank_values=True), _document(exchange["request"])
    invalid = _error(op, "request_body", version, body) or _error(op, "request_query", version, query)
    if message and not invalid:
        yield f"refused: {message}"
    if not message and invalid:
        yield f"accepted: {invalid}"
    if not message and (wrong := _error(op, "response_body", version, response)):
        yield f"response: {wrong}"


def _read(folder: Path) -> Iterator[tuple[Operation, str, Exchange]]:
    """Each exchange that has reached an operation of /v2.1, with its microversion."""
    for path in folder.rglob("*.jsonl"):
        with path.open() as lines:
            for exchange in map(json.loads, lines):
                body = _document(exchange["request"])
                op = _find(exchange["method"], exchange["path"], next(iter(body), "") if isinstance(body, dict) else "")
                version = dict(exchange["headers"]).get("X-OpenStack-Nova-API-Version")
                if op and version and not exchange["legacy"]:
                    yield op, version, exchange


def main(folder: Path) -> int:
    """Print a report; the exit code."""
    statuses: dict[str, Counter[int]] = defaultdict(Counter)
    found: dict[str, Exchange] = {}
    for op, version, exchange in _read(folder):
        statuses[str(op)][exchange["status"]] += 1
        found |= {f"{op}: {line}": exchange for line in mismatches(op, version, exchange)}
    for op in OPERATIONS:
        if not any(status < 300 or status == 410 for status in statuses[str(op)]):
            found[f"{op}: {'no success' if statuses[str(op)] else 'no request'}"] = {}
    new = {line: found[line] for line in sorted(found) if not any(known.search(line) for known in KNOWN)}
    (folder / "mismatches.json").write_text(json.dumps(new, indent=1))
    (folder / "coverage.json").write_text(json.dumps(statuses, indent=1, sort_keys=True))
    for line in new:
        print(ascii(line)[1:-1][:300])
    total, reached = sum(map(Counter.total, statuses.values())), sum(map(bool, statuses.values()))
    print(f"{total} exchanges with {reached} of {len(OPERATIONS)} operations; {len(new)} unexpected mismatches")
    return 1 if new else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
