"""Field types of network attributes, which validate request values and convert them to stored form."""

from __future__ import annotations

import ipaddress
import json
import re
import unicodedata
from collections.abc import Callable
from typing import Any, Final

from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.http import fields, string_formats
from kilonova.http.fields import Converted, Converter, Enum, Field, Obj, Raw, Schema, Str, Type, normalize_ip, nullable
from kilonova.http.versions import Version

_FLAG_WORDS: Final = {
    **dict.fromkeys(("1", "t", "true", "on", "y", "yes"), True),
    **dict.fromkeys(("0", "f", "false", "off", "n", "no"), False),
}

_MAX_PROFILE = 4095
_MAC = re.compile(r"\A([0-9a-f]{2}[:-]){5}[0-9a-f]{2}\Z", re.IGNORECASE)


def _is_mac(text: str) -> bool:
    return bool(_MAC.match(text)) and not int(text[:2], 16) & 1 and text.strip("0:-") != ""


def _is_cidr(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return "%" not in text


def _is_route(text: str) -> bool:
    return _is_cidr(text) and "/" in text and (route := ipaddress.ip_interface(text)).ip == route.network[0]


def _is_name(text: str) -> bool:
    categories = map(unicodedata.category, text)
    return text == text.strip() and not any(category[0] == "C" or category in ("Zl", "Zp") for category in categories)


string_formats.register("route", _is_route, "It is not a range without host bits, such as 10.0.0.0/24.")
string_formats.register("subnet", lambda text: _is_cidr(text) and "/" in text, "It is not a range such as 10.0.0.0/24.")
string_formats.register("network-name", _is_name, "It has control characters, or spaces at its beginning or end.")
string_formats.register("mac", _is_mac, "It is not a unicast MAC address.")
string_formats.register("cidr", _is_cidr, "It is not an address range such as 10.0.0.0/24.")


@dataclass(frozen=True, slots=True)
class List:
    """A list field type that treats null and the empty string as an empty list.

    merge: drop duplicates instead of rejecting them.
    full: Neutron's specific error for more than `max` entries, if it has one.
    null: preserve null.
    strict: refuse null and the empty string.
    repeatable: tells the entries that may occur more than once.
    """

    item: Type
    max: int = 100
    merge: bool = False
    full: type[Invalid] | None = None
    null: bool = False
    strict: bool = False
    repeatable: Callable[[Any], bool] = lambda entry: False

    def schema(self, version: Version | None) -> Schema:
        schema = fields.Arr(self.item, max=None if self.full else self.max).schema(version)
        return schema if self.strict else schema | {"type": ["array", "null", "string"], "maxLength": 0}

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
        keys = [json.dumps(entry, sort_keys=True) for entry in entries if not self.repeatable(entry)]
        if len(set(keys)) < len(keys):
            raise ValueError("there are duplicate entries")
        return entries


def text(max: int = 255, *, null: bool = False) -> Str:
    """Return a string field type of at most `max` characters, without null characters."""
    return Str(max=max, pattern=r"^[^\x00]*$", null=null)


def _normalize_cidr(value: str) -> str:
    return str(ipaddress.ip_network(value, strict=False))


def _normalize_mac(value: str) -> str:
    return value.lower().replace("-", ":")


def _check_profile(profile: dict[str, Any]) -> dict[str, Any]:
    if len(json.dumps(profile)) > _MAX_PROFILE:
        raise ValueError(f"as JSON it may have at most {_MAX_PROFILE} characters")
    return profile


def _or_empty(word: str) -> Str:
    """Return a string field type with the format `word` that also accepts null and the empty string."""
    check = string_formats.get_validator(word)
    string_formats.register(
        f"{word} or empty", lambda text: not text or check(text), string_formats.get_error_text(word)
    )
    return Str(format=f"{word} or empty", pattern="^[^%]*$", null=True)


def _parse_flag(value: object) -> bool:
    """Parse a boolean as oslo.utils does, whose module takes 0.1 seconds to import. Raises ValueError."""
    if (flag := _FLAG_WORDS.get(str(value).strip().lower())) is None:
        words = ", ".join(map(repr, sorted(_FLAG_WORDS)))
        raise ValueError(f"Unrecognized value '{value}', acceptable values are: {words}")
    return flag


TEXT = text()
NAME = Str(max=255, format="network-name")
PROJECT = Str(1, 255)
FLAG = Converted(
    Raw({"type": ["boolean", "integer", "string"], "maxLength": 10}),
    _parse_flag,
)
IP_VERSION = Converted(Enum(4, 6, "4", "6"), int)
UUID = Converted(fields.UUID, ids.canonical_uuid)
UUID_OR_NONE = Converted(nullable(fields.UUID), ids.canonical_uuid)
ADDRESS = fields.IP
ADDRESS_OR_NONE = Converted(_or_empty("ip"), lambda value: normalize_ip(value) if value else None)
GATEWAY = Converted(Str(format="ip", pattern="^[^%]*$", null=True), normalize_ip)
IPV4_OR_NONE = Converted(Str(format="ipv4", null=True), normalize_ip)
CIDR = Converted(Str(format="cidr"), _normalize_cidr)
CIDR_OR_NONE = Converted(Str(format="cidr", null=True), _normalize_cidr)
PREFIX_OR_NONE = Converted(_or_empty("cidr"), lambda value: str(ipaddress.ip_interface(value)) if value else None)
"""A CIDR whose host bits are preserved, such as 192.0.2.7/24."""
ADDRESS_OR_PREFIX = Converted(
    Str(format="cidr"), lambda value: str(ipaddress.ip_interface(value)) if "/" in value else normalize_ip(value)
)
"""An address or a CIDR, shown in the form that was sent; otherwise Terraform would see a change in every plan."""
MAC = Converted(Str(format="mac"), _normalize_mac)
MAC_OR_NONE = Converted(Str(format="mac", null=True), _normalize_mac)
PROFILE = Converted(Obj(open=True, null=True), _check_profile, {})
"""A port's binding profile."""
SUBNET_CIDR = Converted(Str(format="subnet"), _normalize_cidr)
"""A CIDR that must have its prefix length."""
_DESTINATION = Converted(Str(format="route"), _normalize_cidr)
ROUTE = Obj(Field("destination", _DESTINATION, required=True), Field("nexthop", ADDRESS, required=True))
FIXED_IP = Obj(Field("subnet_id", UUID), Field("ip_address", ADDRESS))


def names_only_a_subnet(fixed_ip: dict[str, str]) -> bool:
    """Return whether a requested fixed IP leaves the address open. A request may repeat it, to get several."""
    return "ip_address" not in fixed_ip
