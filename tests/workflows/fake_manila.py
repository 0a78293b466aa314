"""A fake in-memory Manila with shares and access rules. Pending rule changes take effect when they are read.

tests/contract/clients/test_shares.py compares it with Manila's API at 2.82. A rule is "queued_to_apply" when it is
created, and "queued_to_deny" until it is gone; there is one rule at most for each type and receiver. A lock belongs to
a service, an administrator or a user, and hides the rule from others or prevents its deletion.

A request without keystonemiddleware's headers counts as an administrator's.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any
from urllib.parse import parse_qs

from kilonova.core import ids, json

Doc = dict[str, Any]
_MAY_UNLOCK = {"user": ("user", "service", "admin"), "service": ("service", "admin"), "admin": ("admin",)}


def share(protocol: str = "NFS", **values: Any) -> Doc:
    """A share that can be attached."""
    uuid = ids.new_uuid()
    exports = {"admin_exports": [f"10.7.7.7:/{uuid}"], "exports": [f"10.9.9.9:/{uuid}"]}
    return {"id": uuid, "status": "available", "share_proto": protocol, "project_id": None, **exports, **values}


@dataclass(frozen=True)
class _Caller:
    """lock_context: as whom the caller creates and removes locks."""

    admin: bool
    project: str | None
    lock_context: str

    def may_unlock(self, rule: Doc) -> bool:
        return self.lock_context in _MAY_UNLOCK[rule["lock_context"]]


@dataclass
class Manila:
    """The service as a WSGI callable. stuck: rules stay as they are. broken: rules that change go to "error"."""

    shares: list[Doc] = field(default_factory=list)
    rules: dict[str, Doc] = field(default_factory=dict)
    stuck: bool = False
    broken: bool = False

    def __call__(self, environ: Doc, start_response: Callable[..., Any]) -> Iterable[bytes]:
        assert environ["HTTP_X_OPENSTACK_MANILA_API_VERSION"] == "2.82"
        raw = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        _, _, path = environ["PATH_INFO"].rpartition("/v2/")
        admin = "admin" in environ.get("HTTP_X_ROLES", "admin").split(",")
        lock_context = "service" if "HTTP_X_SERVICE_TOKEN" in environ else "admin" if admin else "user"
        status, document = self._answer(
            _Caller(admin, environ.get("HTTP_X_PROJECT_ID"), lock_context),
            environ["REQUEST_METHOD"],
            path.split("/"),
            environ.get("QUERY_STRING", ""),
            json.loads(raw) if raw else {},
        )
        content = b"" if document is None else json.dumps(document)
        head = [("Content-Type", "application/json"), ("Content-Length", str(len(content)))]
        start_response(f"{status} {HTTPStatus(status).phrase}", head)
        return [content]

    def _answer(self, caller: _Caller, method: str, path: list[str], query: str, body: Doc) -> tuple[int, Doc | None]:
        if (method, path) == ("POST", ["shares"]):
            self.shares.append(share(body["share"]["share_proto"], project_id=caller.project))
            return 200, {"share": self.shares[-1]}
        if method == "PUT" and path[::2] == ["share-access-rules", "metadata"]:
            rule = self.rules[path[1]]
            rule["metadata"] = (rule.get("metadata") or {}) | body["metadata"]
            return 200, {"metadata": rule["metadata"]}
        wanted = parse_qs(query).get("share_id", path[1:2])[0]
        found = next((one for one in self.shares if one["id"] == wanted.lower()), None)
        if found is None or not (caller.admin or found["project_id"] == caller.project):
            return _fault(400 if path == ["share-access-rules"] else 404, f"Share {wanted} could not be found.")
        if path == ["share-access-rules"]:
            return 200, {"access_list": self._settled(caller, found["id"])}
        if path[2:] == ["export_locations"]:
            return 200, {"export_locations": _show_exports(caller, found)}
        if path[2:] == ["action"] and "allow_access" in body:
            return self._allow(caller, found["id"], body["allow_access"])
        if path[2:] == ["action"]:
            return self._deny(caller, wanted, body["deny_access"])
        return self._delete(found) if method == "DELETE" else (200, {"share": found})

    def _delete(self, found: Doc) -> tuple[int, Doc | None]:
        if any(rule["share"] == found["id"] and rule.get("lock_deletion") for rule in self.rules.values()):
            return _fault(403, "Resource locks prevent the deletion.")
        self.shares.remove(found)
        return 202, None

    def _settled(self, caller: _Caller, wanted: str) -> list[Doc]:
        """Return the current access rules of a share, and complete pending changes for the next read."""
        rules = [rule for rule in self.rules.values() if rule["share"] == wanted]
        hidden = {"access_to": "******", "access_key": "******"}
        shown = [
            rule | (hidden if rule.get("lock_visibility") and not caller.may_unlock(rule) else {}) for rule in rules
        ]
        for rule in () if self.stuck else rules:
            if self.broken and rule["state"].startswith("queued"):
                rule["state"] = "error"
            elif rule["state"] == "queued_to_apply":
                rule |= {"state": "active", "access_key": "secret" if rule["access_type"] == "cephx" else None}
            elif rule["state"] == "queued_to_deny":
                del self.rules[rule["id"]]
        return shown

    def _allow(self, caller: _Caller, wanted: str, asked: Doc) -> tuple[int, Doc]:
        receiver = (wanted, asked["access_type"], asked["access_to"])
        if any((rule["share"], rule["access_type"], rule["access_to"]) == receiver for rule in self.rules.values()):
            return _fault(400, "Share access exists.")
        rule = {"id": ids.new_uuid(), "share": wanted, "state": "queued_to_apply", "access_key": None, **asked}
        self.rules[rule["id"]] = rule | {"lock_context": caller.lock_context}
        return 200, {"access": rule}

    def _deny(self, caller: _Caller, wanted: str, asked: Doc) -> tuple[int, Doc | None]:
        rule = self.rules.get(asked["access_id"])
        if rule is None or rule["share"] != wanted:  # unlike the search for the share, this depends on the case
            return _fault(404, "No such rule.")
        if rule.get("lock_deletion") and not (asked.get("unrestrict") and caller.may_unlock(rule)):
            return _fault(403, "The rule is locked.")
        rule["state"] = "queued_to_deny"
        return 202, None

    def hosts(self, wanted: str) -> list[str]:
        """Return the hosts that have an access rule for a share."""
        return sorted(rule["access_to"] for rule in self.rules.values() if rule["share"] == wanted)


def _show_exports(caller: _Caller, found: Doc) -> list[Doc]:
    if not caller.admin:
        return [{"path": path, "preferred": False} for path in found["exports"]]
    paths = (*found["admin_exports"], *found["exports"])
    return [{"path": path, "preferred": False, "is_admin_only": path in found["admin_exports"]} for path in paths]


def _fault(status: int, message: str) -> tuple[int, Doc]:
    kind = {400: "badRequest", 403: "forbidden", 404: "itemNotFound"}[status]
    return status, {kind: {"code": status, "message": message}}
