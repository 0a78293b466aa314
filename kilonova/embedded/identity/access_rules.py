"""Access rules, which limit an application credential to certain requests: their API, and their enforcement."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from kilonova.core import ids
from kilonova.core.errors import Forbidden, Invalid
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.api_conventions import declare
from kilonova.embedded.identity.listing import build_query, list_resources
from kilonova.embedded.identity.model import Op, Request, Token
from kilonova.embedded.identity.policy import get_user_target, refuse_trust_token
from kilonova.embedded.identity.tables import ACCESS_RULES, CREDENTIALS
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import Attribute, get_caller
from kilonova.http.fields import Arr, Enum, Field, Obj, Str
from kilonova.sql.connection import Connection

_PARTS = ("service", "method", "path")
_SERVICE_TYPES = {"volume": ("volume", "volumev3", "block-storage")}
"""The service types that rules may use for a service, if it has several."""
_PREFIXES = {"network": "/networking"}
"""The URL prefixes that differ from the name of their service."""
_WILDCARD = re.compile(r"(\*\*|\*|\{[^}]*\})")
REQUESTED_RULES = Arr(
    Obj(
        Field("id", Str(1, 64)),
        Field("service", Str(1, 64, pattern="^[a-zA-Z0-9-]+$")),
        Field("method", Enum("DELETE", "GET", "HEAD", "PATCH", "POST", "PUT")),
        Field("path", Str(1, 225, pattern="^/")),
    ),
    max=100,
)
"""The `access_rules` of a new application credential."""


class RuleIncomplete(Invalid):
    code, message = "access_rule_incomplete", "An access rule needs service, method and path, or the id of another."


class RuleInUse(Forbidden):
    code, message = "access_rule_in_use", "May not delete access rule {id}: an application credential uses it."


def is_request_allowed(token: Token, service: str, environ: Mapping[str, Any]) -> bool:
    """Return whether the token's access rules, if it has any, allow a request to a service.

    A rule's path may include the service's URL prefix (`/compute/v2.1/servers`) or omit it (`/v2.1/servers`).
    """
    if token.access_rules is None:
        return True
    prefix, rest = environ.get("SCRIPT_NAME", ""), environ.get("PATH_INFO", "")
    paths = (prefix + rest, prefix.rpartition(_PREFIXES.get(service, f"/{service}"))[2] + rest)
    return any(
        any(_matches(rule["path"], path) for path in paths)
        for rule in token.access_rules
        if rule["method"] == environ["REQUEST_METHOD"] and rule["service"] in _SERVICE_TYPES.get(service, (service,))
    )


def _matches(pattern: str, path: str) -> bool:
    """Return whether a path matches a pattern, in which `*` and `{name}` stand for a segment, and `**` for any text.

    This tracks the possible positions as bits, because a user's pattern could make a regular expression backtrack
    for hours.
    """
    positions = 1  # bit n: the pattern so far matches the first n characters
    where = dict.fromkeys(pattern + "/", 0)
    for index, character in enumerate(path):
        if character in where:
            where[character] |= 1 << index
    everywhere = (1 << len(path)) - 1
    in_segment = everywhere & ~where["/"]
    for index, part in enumerate(_WILDCARD.split(pattern)):
        if index % 2 == 0:
            for character in part:
                positions = (positions & where[character]) << 1
        else:
            allowed = everywhere if part == "**" else in_segment
            positions = positions if part == "**" else (positions & allowed) << 1
            positions |= ((positions & allowed) + allowed) ^ allowed  # the carry runs to the end of the allowed text
    return bool(positions >> len(path) & 1)


def store_rules(c: Connection, user_id: str, requested: Sequence[Row]) -> list[str]:
    """Return the ids of the requested rules, and create those that the user does not have yet.

    The user's row must be locked. Raises RuleIncomplete, or ResourceNotFound for an unknown id.
    """
    keys = []
    for rule in requested:
        if "id" not in rule and len(rule) < len(_PARTS):
            raise RuleIncomplete
        values = {"user_id": user_id} | rule
        row = next(iter(ACCESS_RULES.find(c, values)), None)
        if row is None and "id" in rule:
            raise RULE.missing(id=rule["id"])
        if row is None:
            row = values | {"id": ids.new_hex()}
            ACCESS_RULES.insert(c, row)
        keys.append(row["id"])
    return list(dict.fromkeys(keys))


def _list(req: Request) -> Row:
    refuse_trust_token(req)
    return list_resources(req, RULE, {"user_id": req.path["user_id"]})


def _find(c: Connection, req: Request) -> Row:
    refuse_trust_token(req)
    row = ACCESS_RULES.get(c, req.path["id"])
    if row is None or row["user_id"] != req.path["user_id"]:
        raise RULE.missing(id=req.path["id"])
    return row


def _show(req: Request) -> Row:
    with req.api.database.read() as c:
        return handlers.render_one(req, RULE, _find(c, req))


def _delete(req: Request) -> None:
    def work(c: Connection) -> None:
        row = _find(c, req)
        if any(row["id"] in (one["access_rule_ids"] or ()) for one in CREDENTIALS.find(c, {"user_id": row["user_id"]})):
            raise RuleInUse(id=row["id"])
        ACCESS_RULES.delete(c, row["id"])

    crud.commit(get_caller(req), work)


RULE = declare(
    "access_rule",
    ACCESS_RULES,
    tuple(Attribute(name) for name in _PARTS),
    links=lambda row, req: {"self": f"{req.base_url}/v3/users/{row['user_id']}/access_rules/{row['id']}"},
)
_PATH = "/v3/users/{user_id}/access_rules"
OPS = (
    Op("GET", _PATH, _list, policy="system_read_or_owner", target=get_user_target, query=build_query(*_PARTS)),
    Op("GET", f"{_PATH}/{{id}}", _show, policy="system_read_or_owner", target=get_user_target),
    Op("DELETE", f"{_PATH}/{{id}}", _delete, policy="system_admin_or_owner", target=get_user_target, ok=204),
)
