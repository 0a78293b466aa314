"""Address groups: named lists of CIDRs that security group rules refer to."""

from __future__ import annotations

from functools import partial
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, sharing
from kilonova.embedded.network.api_conventions import CONVENTIONS, NAME, STANDARD, Op, Request, change_resource
from kilonova.embedded.network.field_types import CIDR, SUBNET_CIDR, List
from kilonova.embedded.network.tables import address_groups, rules
from kilonova.embedded.resource.definition import Attribute, Caller, Resource
from kilonova.embedded.resource.handlers import render_one
from kilonova.http.fields import Field, Obj
from kilonova.sql.connection import Connection

_MAX_ADDRESSES: Final = 1000
_ADDRESSES: Final = List(SUBNET_CIDR, _MAX_ADDRESSES)


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if rules.any(c, {"remote_address_group_id": row["id"]}):
        raise errors.AddressGroupInUse(id=row["id"])
    sharing.delete_with_policies(c, ADDRESS_GROUP, row)


ADDRESS_GROUP = sharing.make_shareable("address_group", Resource(
    "address_group", "address_groups", address_groups, errors.AddressGroupNotFound, CONVENTIONS,
    (
        *STANDARD,
        NAME,
        Attribute("addresses", _ADDRESSES, (), set="create"),
        Attribute("shared", default=False, column=""),
    ),
    delete=_delete,
))  # fmt: skip


def _add_addresses(added: list[str], c: Connection, caller: Caller, row: Row) -> Row:
    if present := sorted(set(added) & set(row["addresses"])):
        raise errors.AddressesAlreadyExist(id=row["id"], addresses=", ".join(present))
    if len(row["addresses"]) + len(added) > _MAX_ADDRESSES:
        raise errors.InvalidInput(reason=f"an address group has at most {_MAX_ADDRESSES} addresses")
    return {"addresses": [*row["addresses"], *added]}


def _remove_addresses(removed: list[str], c: Connection, caller: Caller, row: Row) -> Row:
    if absent := sorted(set(removed) - set(row["addresses"])):
        raise errors.AddressesNotFound(id=row["id"], addresses=", ".join(absent))
    return {"addresses": sorted(set(row["addresses"]) - set(removed))}


_CHANGES: Final = {"add_addresses": _add_addresses, "remove_addresses": _remove_addresses}


def _change_addresses(action: str, req: Request) -> Row:
    row = change_resource(req, ADDRESS_GROUP, partial(_CHANGES[action], req.body["addresses"]))
    return render_one(req, ADDRESS_GROUP, row)


_BODY = Obj(Field("addresses", List(CIDR, _MAX_ADDRESSES, merge=True), required=True))
OPS: Final = tuple(
    Op("PUT", f"/v2.0/address-groups/{{id}}/{action}", partial(_change_addresses, action), body=_BODY, errors=(412,))
    for action in _CHANGES
)
