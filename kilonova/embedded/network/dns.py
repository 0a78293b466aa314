"""Attributes of Neutron's `dns-integration` extension. Names are only stored; there is no name server."""

from __future__ import annotations

import re
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.http import string_formats
from kilonova.http.fields import Converted, Str

DOMAIN: Final = "openstacklocal."
_LABEL: Final = re.compile(r"(?!-)[a-z0-9-]{1,63}(?<!-)", re.ASCII | re.IGNORECASE)
_MAX_LENGTH: Final = 255


def _is_valid(name: str) -> bool:
    labels = name.removesuffix(".").split(".")
    return all(map(_LABEL.fullmatch, labels)) and not (len(labels) > 1 and labels[-1].isdecimal())


def _to_fqdn(name: str) -> str:
    return name if name.endswith(".") else f"{name}.{DOMAIN}"


def _is_name(text: str) -> bool:
    return not text or (
        _is_valid(text) and _to_fqdn(text.lower()).endswith(f".{DOMAIN}") and len(_to_fqdn(text)) <= _MAX_LENGTH
    )


string_formats.register("dns-name", _is_name, f"It is neither a relative DNS name nor one in the domain {DOMAIN}")
string_formats.register(
    "dns-domain",
    lambda text: not text or (text.endswith(".") and _is_valid(text)),
    "It is not a DNS domain that ends with a dot.",
)
NAME = Converted(Str(max=_MAX_LENGTH, format="dns-name"), str.lower)
ZONE = Converted(Str(max=_MAX_LENGTH - 2, format="dns-domain"), str.lower)


def build_assignment(port: Row) -> list[Row]:
    """Return the `dns_assignment` of a port: the names of each of its addresses."""
    entries = []
    for address in (fixed["ip_address"] for fixed in port["fixed_ips"]):
        name = port["dns_name"] or "host-" + address.replace(".", "-").replace(":", "-")
        entries.append({"ip_address": address, "hostname": name, "fqdn": _to_fqdn(name)})
    return entries
