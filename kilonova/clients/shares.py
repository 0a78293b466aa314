"""Shared file systems (Manila v2): shares, where they are exported, and who may mount them.

Access rules need microversion 2.82, in which their owner can lock them: then users cannot take a share away from a
server that has it, and see neither the addresses of hosts nor the keys.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final, Protocol, Self

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, Errors, RestClient, segment
from kilonova.core.context import Context
from kilonova.core.errors import NotFound

VERSION: Final = "2.82"
_HEADERS: Final[Mapping[str, str]] = {"X-OpenStack-Manila-API-Version": VERSION}
_LOCKED: Final = {
    "lock_visibility": True,
    "lock_deletion": True,
    "lock_reason": "The share is attached to a server.",
}
_OURS: Final = {"made_by": "kilonova"}
"""Metadata of the access rules that compute has created. It deletes no others."""


class ShareNotFound(NotFound):
    code, message = "share_not_found", "Share {share} could not be found."


class Shares(Protocol):
    """Calls that compute makes to the shared file system service."""

    def as_user(self, ctx: Context | None) -> Self: ...

    def show(self, share: str) -> Doc: ...

    def exports(self, share: str) -> list[Doc]: ...

    def access_rule(self, share: str, access_type: str, access_to: str) -> Doc | None: ...

    def allow(self, share: str, access_type: str, access_to: str) -> Doc: ...

    def deny(self, share: str, rule: Doc) -> bool: ...


class HttpShares:
    """The shared file system service over its REST API. The endpoint is the root of the service, without `/v2`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def as_user(self, ctx: Context | None) -> Self:
        """This client with the user's own token, if the request has one."""
        return type(self)(self._rest.as_user(ctx))

    def show(self, share: str) -> Doc:
        """Return one share, with `status` and `share_proto`. Raises ShareNotFound and EndpointNotFound."""
        found = self._rest.call("GET", _path(share), errors=_SHARE, headers=_HEADERS, share=share)
        return dict(found["share"])

    def exports(self, share: str) -> list[Doc]:
        """Return the export locations of a share, with `path` and `preferred`. Raises ShareNotFound."""
        path = _path(share) + "/export_locations"
        return pagination.read_all(
            partial(self._rest.get, errors=_SHARE, headers=_HEADERS, share=share), path, "export_locations"
        )

    def access_rule(self, share: str, access_type: str, access_to: str) -> Doc | None:
        """The rule that gives access to an address or a user, with `state` and `access_key`; None if there is none."""
        get = partial(self._rest.get, errors={400: ShareNotFound, **_SHARE}, headers=_HEADERS, share=share)
        try:
            rules = pagination.read_all(get, "/v2/share-access-rules", "access_list", {"share_id": share})
        except ShareNotFound:  # the share is gone, and its rules with it; Manila answers 400
            return None
        wanted = (access_type, access_to)
        return next((rule for rule in rules if (rule["access_type"], rule["access_to"]) == wanted), None)

    def allow(self, share: str, access_type: str, access_to: str) -> Doc:
        """Begin to give an address or a user access to a share: a locked rule, whose `state` changes at the end.

        Raises ShareNotFound.
        """
        rule = {"access_type": access_type, "access_to": access_to, "access_level": "rw", "metadata": _OURS, **_LOCKED}
        return dict(self._act(share, {"allow_access": rule})["access"])

    def deny(self, share: str, rule: Doc) -> bool:
        """Begin to delete an access rule that `allow` has created. Returns False for any other rule, which stays."""
        if not (rule.get("metadata") or {}).items() >= _OURS.items():
            return False
        body = {"deny_access": {"access_id": rule["id"], "unrestrict": True}}
        path = _path(share) + "/action"
        response = self._rest.request("POST", path, json=body, headers=_HEADERS)
        if response.status == 403:  # a rule made without a service token has an administrator's lock
            response = self._rest.without_service_token().request("POST", path, json=body, headers=_HEADERS)
        if response.status != 404:
            self._rest.expect(response)
        return True

    def _act(self, share: str, body: Doc) -> Doc:
        path = _path(share) + "/action"
        return dict(self._rest.call("POST", path, json=body, errors=_SHARE, headers=_HEADERS, share=share))


_SHARE: Final[Errors] = {404: ShareNotFound}


def _path(share: str) -> str:
    return f"/v2/shares/{segment(share)}"
