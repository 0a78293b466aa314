"""Client for Manila (v2): shares, their export locations and their access rules.

Microversion 2.82 is required, because it can lock access rules. Users cannot delete a locked rule while a server has
the share attached. They also cannot see its host address or key.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final, Protocol, Self

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, Errors, RestClient, quote_segment
from kilonova.core.context import Context
from kilonova.core.errors import NotFound

VERSION: Final = "2.82"
_HEADERS: Final[Mapping[str, str]] = {"X-OpenStack-Manila-API-Version": VERSION}
_LOCKED: Final = {
    "lock_visibility": True,
    "lock_deletion": True,
    "lock_reason": "The share is attached to a server.",
}
_HIDDEN: Final = "******"
_OWNER_METADATA: Final = {"made_by": "kilonova"}
"""Metadata of the access rules that compute has created. It deletes no others."""


class ShareNotFound(NotFound):
    code, message = "share_not_found", "Share {share} could not be found."


class Shares(Protocol):
    """Calls that compute makes to the shared file system service."""

    def as_user(self, ctx: Context | None) -> Self: ...

    def show(self, share: str) -> Doc: ...

    def list_export_locations(self, share: str) -> list[Doc]: ...

    def list_access_rules(self, share: str) -> list[Doc]: ...

    def find_access_rule(self, share: str, access_type: str, access_to: str) -> Doc | None: ...

    def allow(self, share: str, access_type: str, access_to: str) -> Doc: ...

    def adopt(self, rule: Doc) -> None: ...

    def deny(self, share: str, rule: Doc) -> bool: ...


class HttpShares:
    """The shared file system service over its REST API. The endpoint is the root of the service, without `/v2`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def as_user(self, ctx: Context | None) -> Self:
        """Return a client that uses the user's own token, if the request context has one."""
        return type(self)(self._rest.as_user(ctx))

    def show(self, share: str) -> Doc:
        """Return one share, with `status` and `share_proto`. Raises ShareNotFound and EndpointNotFound."""
        body = self._rest.call("GET", _build_path(share), errors=_SHARE, headers=_HEADERS, share=share)
        return dict(body["share"])

    def list_export_locations(self, share: str) -> list[Doc]:
        """Return the export locations of a share, with `path` and `preferred`. Raises ShareNotFound.

        Administrators also get those with `is_admin_only`, which are for Manila's own use.
        """
        path = _build_path(share) + "/export_locations"
        return pagination.read_all(
            partial(self._rest.get, errors=_SHARE, headers=_HEADERS, share=share), path, "export_locations"
        )

    def list_access_rules(self, share: str) -> list[Doc]:
        """Return the access rules of a share, with `state` and `access_key`. A share that is gone has none."""
        rules = _list_access_rules(self._rest, share)
        if any(rule["access_to"] == _HIDDEN for rule in rules):  # an administrator's lock hides a rule from services
            return _list_access_rules(self._rest.without_service_token(), share)
        return rules

    def find_access_rule(self, share: str, access_type: str, access_to: str) -> Doc | None:
        """Return the share's access rule for an address or user, or None."""
        rules, access = self.list_access_rules(share), (access_type, access_to)
        return next((rule for rule in rules if (rule["access_type"], rule["access_to"]) == access), None)

    def allow(self, share: str, access_type: str, access_to: str) -> Doc:
        """Create a locked access rule that gives an address or user access to a share.

        Manila applies the rule asynchronously and then changes its `state`. Raises ShareNotFound.
        """
        rule = {
            "access_type": access_type,
            "access_to": access_to,
            "access_level": "rw",
            "metadata": _OWNER_METADATA,
            **_LOCKED,
        }
        return dict(self._post_action(share, {"allow_access": rule})["access"])

    def adopt(self, rule: Doc) -> None:
        """Mark an access rule that Nova has created, so that `deny` deletes it."""
        if not is_created_by_compute(rule):
            path = f"/v2/share-access-rules/{quote_segment(rule['id'])}/metadata"
            self._rest.call("PUT", path, json={"metadata": _OWNER_METADATA}, headers=_HEADERS)

    def deny(self, share: str, rule: Doc) -> bool:
        """Start deleting a share's access rule.

        Only rules that Compute created (with `allow`) are deleted. For any other rule, returns False.
        """
        if not is_created_by_compute(rule):
            return False
        body = {"deny_access": {"access_id": rule["id"], "unrestrict": True}}
        path = _build_path(share) + "/action"
        response = self._rest.request("POST", path, json=body, headers=_HEADERS)
        if response.status == 403:  # a rule made without a service token has an administrator's lock
            response = self._rest.without_service_token().request("POST", path, json=body, headers=_HEADERS)
        if response.status != 404:
            self._rest.expect(response)
        return True

    def _post_action(self, share: str, body: Doc) -> Doc:
        path = _build_path(share) + "/action"
        return dict(self._rest.call("POST", path, json=body, errors=_SHARE, headers=_HEADERS, share=share))


_SHARE: Final[Errors] = {404: ShareNotFound}


def is_created_by_compute(rule: Doc) -> bool:
    """Return whether an access rule was created by `HttpShares.allow`."""
    return (rule.get("metadata") or {}).items() >= _OWNER_METADATA.items()


def _list_access_rules(rest: RestClient, share: str) -> list[Doc]:
    get = partial(rest.get, errors={400: ShareNotFound, **_SHARE}, headers=_HEADERS, share=share)
    try:
        return pagination.read_all(get, "/v2/share-access-rules", "access_list", {"share_id": share})
    except ShareNotFound:  # the share is gone, and its rules with it; Manila responds with 400
        return []


def _build_path(share: str) -> str:
    return f"/v2/shares/{quote_segment(share)}"
