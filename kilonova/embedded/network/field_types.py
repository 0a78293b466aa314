"""Field types of network attributes, which validate request values and convert them to stored form."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from kilonova.core import ids
from kilonova.core.errors import Invalid
from kilonova.http import fields, string_formats
from kilonova.http.fields import Converted, Converter, Enum, Field, Obj, Schema, Str, Type, normalize_ip, nullable
from kilonova.http.versions import Version

_MAC = re.compile(r"\A([0-9a-f]{2}[:-]){5}[0-9a-f]{2}\Z", re.IGNORECASE)


def _is_mac(text: str) -> bool:
    return bool(_MAC.match(text)) and not int(text[:2], 16) & 1 and text.strip("0:-") != ""


def _is_cidr(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return "%" not in text


string_formats.register("mac", _is_mac, "It is not a unicast MAC address.")
string_formats.register("cidr", _is_cidr, "It is not an address range such as 10.0.0.0/24.")


@dataclass(frozen=True, slots=True)
class List:
    """A list field type that treats null and the empty string as an empty list.

    merge: drop duplicates instead of rejecting them.
    full: Neutron's specific error for more than `max` entries, if it has one.
    null: preserve null.
    repeatable: tells the entries that may occur more than once.
    """

    item: Type
    max: int = 100
    merge: bool = False
    full: type[Invalid] | None = None
    null: bool = False
    repeatable: Callable[[Any], bool] = lambda entry: False

    def schema(self, version: Version | None) -> Schema:
        schema = fields.Arr(self.item, max=None if self.full else self.max).schema(version)
        return schema | {"type": ["array", "null", "string"], "maxLength": 0}

    def converter(self, version: Version | None) -> Converter | None:
        return self._read

    def _read(self, value: Any) -> list[Any] | None:
        """Convert the list's entries. Raises the `full` error for too many, and ValueError for duplicates."""
        if value is None and self.null:
            return None
        if self.full is not None and len(value or ()) > self.max:
            raise self.full(quota=self.max)
        convert = self.item.converter(None)
        entries = [convert(entry) if convert else entry for entry in value or ()]
        if self.merge:
            return list(dict.fromkeys(entries))
        if any(entry in entries[:index] and not self.repeatable(entry) for index, entry in enumerate(entries)):
            raise ValueError("there are duplicate entries")
        return entries


def text(max: int = 255, *, null: bool = False) -> Str:
    """Return a string field type of at most `max` characters, without null characters."""
    return Str(max=max, pattern=r"^[^\x00]*$", null=null)


def _normalize_cidr(value: str) -> str:
    return str(ipaddress.ip_network(value, strict=False))


def _or_empty(word: str) -> Str:
    """Return a string field type with the format `word` that also accepts null and the empty string."""
    check = string_formats.get_validator(word)
    string_formats.register(
        f"{word} or empty", lambda text: not text or check(text), string_formats.get_error_text(word)
    )
    return Str(format=f"{word} or empty", pattern="^[^%]*$", null=True)


TEXT = text()
PROJECT = Str(1, 255)
FLAG = Converted(
    Enum(True, False, 1, 0, "1", "0", "true", "True", "TRUE", "false", "False", "FALSE"),
    lambda value: str(value).lower() in ("true", "1"),
)
IP_VERSION = Converted(Enum(4, 6, "4", "6"), int)
UUID = Converted(fields.UUID, ids.canonical_uuid)
UUID_OR_NONE = Converted(nullable(fields.UUID), ids.canonical_uuid)
ADDRESS = fields.IP
ADDRESS_OR_NONE = Converted(_or_empty("ip"), lambda value: normalize_ip(value) if value else None)
IPV4_OR_NONE = Converted(Str(format="ipv4", null=True), normalize_ip)
CIDR = Converted(Str(format="cidr"), _normalize_cidr)
CIDR_OR_NONE = Converted(Str(format="cidr", null=True), _normalize_cidr)
PREFIX_OR_NONE = Converted(_or_empty("cidr"), lambda value: str(ipaddress.ip_interface(value)) if value else None)
"""A CIDR whose host bits are preserved, such as 192.0.2.7/24."""
ADDRESS_OR_PREFIX = Converted(
    Str(format="cidr"), lambda value: str(ipaddress.ip_interface(value)) if "/" in value else normalize_ip(value)
)
"""An address or a CIDR, shown in the form that was sent; otherwise Terraform would see a change in every plan."""
MAC = Converted(Str(format="mac"), lambda value: value.lower().replace("-", ":"))
ROUTE = Obj(Field("destination", CIDR, required=True), Field("nexthop", ADDRESS, required=True))
FIXED_IP = Obj(Field("subnet_id", UUID), Field("ip_address", ADDRESS))


def names_only_a_subnet(fixed_ip: dict[str, str]) -> bool:
    """Return whether a requested fixed IP leaves the address open. A request may repeat it, to get several."""
    return "ip_address" not in fixed_ip
