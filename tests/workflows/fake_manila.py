"""A fake in-memory Manila with shares and access rules. Pending rule changes take effect when they are read.

It keeps to Manila's API at 2.82: a rule is "queued_to_apply" when it is created, and "queued_to_deny" until it is gone;
there is one rule at most for each type and receiver; a locked rule is deleted only with `unrestrict`, and not with a
service token if it was created without one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any
from urllib.parse import parse_qs

from kilonova.core import ids, json

Doc = dict[str, Any]


def share(protocol: str = "NFS", **values: Any) -> Doc:
    """A share that can be attached."""
    uuid = ids.new_uuid()
    return {"id": uuid, "status": "available", "share_proto": protocol, "exports": [f"10.9.9.9:/{uuid}"], **values}


@dataclass
class Manila:
    """The service as a WSGI callable. stuck: rules stay as they are."""

    shares: list[Doc] = field(default_factory=list)
    rules: dict[str, Doc] = field(default_factory=dict)
    stuck: bool = False

    def __call__(self, environ: Doc, start_response: Callable[..., Any]) -> Iterable[bytes]:
        assert environ["HTTP_X_OPENSTACK_MANILA_API_VERSION"] == "2.82"
        raw = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        _, _, path = environ["PATH_INFO"].rpartition("/v2/")
        body = json.loads(raw) if raw else {}
        for asked in body.values():
            asked["lock_context"] = "service" if "HTTP_X_SERVICE_TOKEN" in environ else "admin"
        status, document = self._answer(
            environ["REQUEST_METHOD"], path.split("/"), environ.get("QUERY_STRING", ""), body
        )
        content = b"" if document is None else json.dumps(document)
        head = [("Content-Type", "application/json"), ("Content-Length", str(len(content)))]
        start_response(f"{status} {HTTPStatus(status).phrase}", head)
        return [content]

    def _answer(self, method: str, path: list[str], query: str, body: Doc) -> tuple[int, Doc | None]:
        wanted = parse_qs(query).get("share_id", path[1:2])[0]
        found = next((one for one in self.shares if one["id"] == wanted), None)
        if found is None:
            status = 400 if path == ["share-access-rules"] else 404
            return status, {"itemNotFound": {"code": status, "message": f"Share {wanted} could not be found."}}
        if path == ["share-access-rules"]:
            return 200, {"access_list": self._settled(wanted)}
        if path[2:] == ["export_locations"]:
            return 200, {"export_locations": [{"path": one, "preferred": False} for one in found["exports"]]}
        if path[2:] == ["action"] and "allow_access" in body:
            return self._allow(wanted, body["allow_access"])
        if path[2:] == ["action"]:
            return self._deny(body["deny_access"])
        assert method == "GET"
        return 200, {"share": found}

    def _settled(self, wanted: str) -> list[Doc]:
        """Return the current access rules of a share, and complete pending changes for the next read."""
        shown = [dict(rule) for rule in self.rules.values() if rule["share"] == wanted]
        for rule in () if self.stuck else shown:
            if rule["state"] == "queued_to_apply":
                self.rules[rule["id"]]["state"] = "active"
            elif rule["state"] == "queued_to_deny":
                del self.rules[rule["id"]]
        return shown

    def _allow(self, wanted: str, asked: Doc) -> tuple[int, Doc]:
        receiver = (wanted, asked["access_type"], asked["access_to"])
        if any((rule["share"], rule["access_type"], rule["access_to"]) == receiver for rule in self.rules.values()):
            return 400, {"badRequest": {"code": 400, "message": "Share access exists."}}
        rule = {"id": ids.new_uuid(), "share": wanted, "state": "queued_to_apply", "access_key": "secret", **asked}
        self.rules[rule["id"]] = rule
        return 200, {"access": dict(rule)}

    def _deny(self, asked: Doc) -> tuple[int, Doc | None]:
        rule = self.rules.get(asked["access_id"])
        if rule is None:
            return 404, {"itemNotFound": {"code": 404, "message": "No such rule."}}
        may_lift = asked.get("unrestrict") and (rule.get("lock_context"), asked["lock_context"]) != ("admin", "service")
        if rule.get("lock_deletion") and not may_lift:
            return 403, {"forbidden": {"code": 403, "message": "The rule is locked."}}
        rule["state"] = "queued_to_deny"
        return 202, None

    def hosts(self, wanted: str) -> list[str]:
        """Return the hosts that have an access rule for a share."""
        return sorted(rule["access_to"] for rule in self.rules.values() if rule["share"] == wanted)
