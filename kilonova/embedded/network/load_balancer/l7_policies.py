"""L7 policies of listeners, and their rules."""

from __future__ import annotations

import re
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import count, match_columns
from kilonova.embedded.network import field_types
from kilonova.embedded.network.load_balancer import protocols, tables
from kilonova.embedded.network.load_balancer.api_conventions import (
    DESCRIPTION,
    HIDDEN,
    NAME,
    NESTED,
    NESTED_LIST,
    build_id_getter,
    declare,
    insert_part,
    lock_parent,
    require,
)
from kilonova.embedded.network.load_balancer.listeners import LISTENER
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Enum, Int, Str
from kilonova.sql.connection import Connection

_TARGETS: Final = {
    "REDIRECT_TO_POOL": "redirect_pool_id",
    "REDIRECT_TO_URL": "redirect_url",
    "REDIRECT_PREFIX": "redirect_prefix",
    "REJECT": None,
}
"""The attribute that each action needs."""
_LAST: Final = 2**31 - 1


def _create_policy(c: Connection, caller: Caller, row: Row) -> None:
    listener = lock_parent(c, caller, LISTENER, row["listener_id"])
    require(
        listener["protocol"] in ("HTTP", "TERMINATED_HTTPS"), f"a {listener['protocol']} listener has no L7 policies"
    )
    key, siblings = ("l7policies", listener["id"]), match_columns({"listener_id": listener["id"]})
    last = caller.memo[key] = caller.read_once(key, lambda: count(c, tables.l7_policies.table, siblings)) + 1
    position = last if row["position"] >= last else _make_room(c, row, row["position"])
    row |= _resolve_action(c, listener, row, row) | {"position": position}
    insert_part(c, caller, L7_POLICY, row, listener)


def order_bodies(bodies: list[Row]) -> list[Row]:
    """Return the bodies of a new listener's policies in their final order, so that none has to be renumbered."""
    ordered: list[Row] = []
    for body in bodies:
        position = _LAST if body.get("position") is None else L7_POLICY.read("position", body["position"])
        ordered.insert(position - 1, body | {"position": _LAST})
    return ordered


def _update_policy(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    listener = lock_parent(c, caller, LISTENER, row["listener_id"])
    implied = [action for action, name in _TARGETS.items() if name and changes.get(name)]
    if implied:
        changes.setdefault("action", implied[0])
    changes |= _resolve_action(c, listener, row | changes, changes)
    if "position" in changes:
        changes["position"] = _make_room(c, row, changes["position"])


def _resolve_action(c: Connection, listener: Row, row: Row, given: Row) -> Row:
    """Check a policy's action against the attributes in the request, and return the values of all its targets."""
    action, needed = row["action"], _TARGETS[row["action"]]
    require(needed is None or row[needed], f"{action} needs {needed}")
    redirects = needed in ("redirect_url", "redirect_prefix")
    unused = [name for name in _TARGETS.values() if name and name != needed] + (
        [] if redirects else ["redirect_http_code"]
    )
    for name in unused:
        require(not given.get(name), f"{action} excludes {name}")
    if needed == "redirect_pool_id":
        protocols.check_pool(c, listener, row[needed])
    return {"redirect_http_code": row["redirect_http_code"] or 302} | dict.fromkeys(unused)


def _make_room(c: Connection, policy: Row, position: int) -> int:
    """Renumber the listener's other policies from 1 with a gap only at `position`, and return that position."""
    others = [
        row for row in tables.l7_policies.find(c, {"listener_id": policy["listener_id"]}) if row["id"] != policy["id"]
    ]
    position = min(position, len(others) + 1)
    for index, other in enumerate(sorted(others, key=lambda row: row["position"]), 1):
        if other["position"] != (new := index + (index >= position)):
            tables.l7_policies.update(c, other["id"], {"position": new})
    return position


def _delete_policy(c: Connection, caller: Caller, row: Row) -> None:
    lock_parent(c, caller, LISTENER, row["listener_id"])
    _make_room(c, row, _LAST)
    tables.l7_policies.remove(c, row)


_URL: Final = Str(1, 255, pattern=r"^https?://[!-~]+$")
L7_POLICY: Final[Resource] = declare(
    "l7policy", "l7policies", "L7Policy", tables.l7_policies,
    (
        NAME,
        DESCRIPTION,
        Attribute("listener_id", field_types.UUID, REQUIRED, set="create"),
        Attribute("action", Enum(*_TARGETS), REQUIRED),
        Attribute("position", Int(1, _LAST), _LAST),
        Attribute("redirect_pool_id", field_types.UUID),
        Attribute("redirect_pool", NESTED, set="create", column="", at=HIDDEN),
        Attribute("redirect_url", _URL),
        Attribute("redirect_prefix", _URL),
        Attribute("redirect_http_code", Enum(301, 302, 303, 307, 308)),
        Attribute("rules", NESTED_LIST, set="create", column="", get=build_id_getter("rules")),
    ),
    create=_create_policy,
    update=_update_policy,
    delete=_delete_policy,
)  # fmt: skip

_KEYED: Final = ("COOKIE", "HEADER", "SSL_DN_FIELD")
_EXACT: Final = ("SSL_CONN_HAS_CERT", "SSL_VERIFY_RESULT")


def _create_rule(c: Connection, caller: Caller, row: Row) -> None:
    _check_rule(row)
    insert_part(c, caller, L7_RULE, row, lock_parent(c, caller, L7_POLICY, row["l7policy_id"]))


def _check_rule(row: Row) -> None:
    kind, comparison = row["type"], row["compare_type"]
    require(row["key"] or kind not in _KEYED, f"a {kind} rule needs a key")
    require(comparison == "EQUAL_TO" or kind not in _EXACT, f"a {kind} rule supports only EQUAL_TO")
    require(comparison in ("EQUAL_TO", "REGEX") or kind != "FILE_TYPE", f"a {kind} rule does not support {comparison}")
    if comparison == "REGEX":
        try:
            re.compile(row["value"])
        except (re.error, OverflowError, RecursionError, ValueError) as error:
            require(False, f"the value is not a regular expression: {error}")


_WORD: Final = Str(1, 255, pattern=r"^[^\r\n\x00]+$")
L7_RULE: Final[Resource] = declare(
    "rule", "rules", "L7Rule", tables.l7_rules,
    (
        Attribute("l7policy_id", field_types.UUID, REQUIRED, set="create", at=HIDDEN),
        Attribute("type", Enum("HOST_NAME", "PATH", "FILE_TYPE", *_KEYED, *_EXACT), REQUIRED),
        Attribute("compare_type", Enum("EQUAL_TO", "REGEX", "STARTS_WITH", "ENDS_WITH", "CONTAINS"), REQUIRED),
        Attribute("key", _WORD),
        Attribute("value", _WORD, REQUIRED),
        Attribute("invert", field_types.FLAG, False),
    ),
    create=_create_rule,
    update=lambda c, caller, row, changes: _check_rule(row | changes),
)  # fmt: skip
