"""/os-keypairs: the SSH keys and certificates of users. Administrators can manage any user's key pairs."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import keypairs
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock
from kilonova.http import paging
from kilonova.http.fields import Enum, Field, Obj, Param, Query, Str, wrap
from kilonova.http.operation import Op, Request
from kilonova.http.paging import LIMIT, MARKER
from kilonova.http.response_types import FLAG, NUMBER, TEXT, TEXT_OR_NONE, page
from kilonova.http.string_formats import is_valid_name as is_name
from kilonova.http.string_formats import register
from kilonova.http.versions import Since
from kilonova.http.views import Out, View

OwnerRequest = Request[ApiContext, dict[str, Any]]

_RULE = "os_compute_api:os-keypairs:"
_OLD_CHARS, _NEW_CHARS = " _-", " _-@."


def _build_name_validator(extra: str) -> Any:
    return lambda text: is_name(text) and all((char.isascii() and char.isalnum()) or char in extra for char in text)


_WHITESPACE_HINT = "and must not begin or end with white space."
register(
    "keypair_name",
    _build_name_validator(_OLD_CHARS),
    f"It may hold only letters, digits, spaces, '_' and '-', {_WHITESPACE_HINT}",
)
register(
    "keypair_name_2_92",
    _build_name_validator(_NEW_CHARS),
    f"It may hold only letters, digits, spaces, '_', '-', '@' and '.', {_WHITESPACE_HINT}",
)

CREATE = wrap(
    "keypair",
    Obj(
        Field("name", Since(Str(1, 255, "keypair_name"), ("2.92", Str(1, 255, "keypair_name_2_92"))), required=True),
        Field("public_key", Str(), required=Since(False, ("2.92", True))),
        Field("type", Enum("ssh", "x509"), since="2.2"),
        Field("user_id", Str(max=255), since="2.10"),
    ),
)
_USER = Param("user_id", many=True, since="2.10")
LIST = Query(
    (_USER, Param("limit", LIMIT.type, since="2.35"), Param("marker", MARKER.type, since="2.35")), strict="2.75"
)
SHOW = Query((_USER,), strict="2.75")

KEYPAIR = View(
    "keypair",
    Out("name", lambda row, req: row.name),
    Out("public_key", lambda row, req: row.public_key),
    Out("fingerprint", lambda row, req: row.fingerprint),
    Out("type", lambda row, req: row.type, since="2.2"),
    Out("user_id", lambda row, req: row.user_id, at={"show": "2.1", "create": "2.1"}),
    Out("id", lambda row, req: row.id, at={"show": "2.1"}, type=NUMBER),
    Out("created_at", lambda row, req: clock.iso_micro(row.created_at), at={"show": "2.1"}),
    Out("updated_at", lambda row, req: clock.iso_micro(row.updated_at), at={"show": "2.1"}, type=TEXT_OR_NONE),
    Out("deleted", lambda row, req: False, at={"show": "2.1"}, type=FLAG),
    Out("deleted_at", lambda row, req: None, at={"show": "2.1"}, type=TEXT_OR_NONE),
)


def get_owner(req: ComputeRequest) -> dict[str, Any]:
    """Return the owner of the key pairs as policy target: the `user_id` of the request, or else the caller."""
    body = req.body.get("keypair", {}) if isinstance(req.body, dict) else {}
    user = req.query.get("user_id", [""])[0] or body.get("user_id") or req.ctx.user_id
    return {"user_id": user, "project_id": req.ctx.project_id}


def index(req: OwnerRequest) -> dict[str, Any]:
    """List a user's key pairs, sorted by name."""
    size = paging.get_page_size(req, req.api.settings.max_limit)
    rows = keypairs.list_page(req.api, req.target["user_id"], size, req.query.get("marker"))
    document = {"keypairs": [{"keypair": keypair} for keypair in KEYPAIR.render_list(rows, req, "list")]}
    if not req.flag("paged"):
        return document
    link = paging.build_next_link(req, "os-keypairs", len(rows), size, rows[-1].name if rows else "")
    return paging.add_links(document, "keypairs_links", link)


def create(req: OwnerRequest) -> dict[str, Any]:
    """Create a key pair, or import a public key."""
    body = req.body["keypair"]
    row, private = keypairs.create(
        req.api,
        req.ctx,
        req.target["user_id"],
        body["name"].strip(),
        body.get("type", "ssh"),
        body.get("public_key"),
    )
    document = KEYPAIR.render(row, req, "create")
    return {"keypair": document | ({"private_key": private} if private else {})}


def show(req: OwnerRequest) -> dict[str, Any]:
    """Show a key pair."""
    return {"keypair": KEYPAIR.render(keypairs.find(req.api, req.target["user_id"], req.path["id"]), req, "show")}


def delete(req: OwnerRequest) -> None:
    """Delete a key pair. Servers keep the key that they were created with."""
    keypairs.delete(req.api, req.target["user_id"], req.path["id"])


OPS: Final = (
    Op(
        "GET", "/os-keypairs", index, policy=_RULE + "index", target=get_owner, query=LIST,
        errors=Since((), ("2.35", (400,))), flags={"paged": "2.35"},
        response=page("keypairs", wrap("keypair", KEYPAIR.type("list"))),
    ),
    Op(
        "POST", "/os-keypairs", create, policy=_RULE + "create", target=get_owner, body=CREATE,
        ok=Since(200, ("2.2", 201)), errors=(400, 403, 409),
        response=wrap("keypair", KEYPAIR.type("create", Field("private_key", TEXT))),
    ),
    Op(
        "GET", "/os-keypairs/{id}", show, policy=_RULE + "show", target=get_owner, query=SHOW, errors=(404,),
        response=wrap("keypair", KEYPAIR.type()),
    ),
    Op(
        "DELETE", "/os-keypairs/{id}", delete, policy=_RULE + "delete", target=get_owner, query=SHOW,
        ok=Since(202, ("2.2", 204)), errors=(404,),
    ),
)  # fmt: skip
