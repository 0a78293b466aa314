"""PCI requests of guests, and the aliases (`[pci] alias`) by which flavors request devices."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec

from kilonova.core import ids, json
from kilonova.core.errors import Invalid
from kilonova.core.pci.devices import TYPES

NumaPolicy = Literal["required", "legacy", "preferred", "socket"]
NUMA_POLICIES: Final = ("required", "legacy", "preferred", "socket")

_ALIAS_KEYS = frozenset({
    "name", "capability_type", "product_id", "vendor_id", "device_type", "numa_policy", "resource_class", "traits",
    "live_migratable",
})  # fmt: skip
_ALIAS_AND_COUNT = re.compile(r"\s*([^:,]+):(\d+)\s*")
_ID = re.compile(r"[0-9a-f]{4}")


class AliasInvalid(Invalid):
    """A value of `[pci] alias` is invalid; the service does not start."""

    code, message = "alias_invalid", "[pci]alias {text} cannot be used: {why}."


class AliasUnknown(Invalid):
    """A flavor uses an alias that is not configured."""

    code, message = "alias_unknown", "PCI alias {alias} is not defined"


class AliasRequestInvalid(Invalid):
    """The extra spec `pci_passthrough:alias` or `hw:pci_numa_affinity_policy` is invalid."""

    code, message = "alias_request_invalid", "{why}"


@dataclass(frozen=True, slots=True)
class Alias:
    """A name for a kind of device. specs: alternatives; each has the keys and values that a device must match."""

    name: str
    specs: tuple[Mapping[str, str], ...]
    numa_policy: NumaPolicy | None = None


class PciRequest(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request for `count` PCI devices that match one of the specs.

    It comes from a flavor's PCI alias or from a Neutron port. requester: identifies the port, if any.
    """

    id: str
    count: int
    specs: tuple[dict[str, str], ...]
    alias: str | None = None
    numa_policy: NumaPolicy | None = None
    requester: str | None = None


def parse_aliases(texts: Iterable[str]) -> dict[str, Alias]:
    """Parse the values of `[pci] alias`, each a JSON object. Values with the same name are alternatives.

    Raises AliasInvalid if a value is malformed or alternatives conflict.
    """
    aliases: dict[str, Alias] = {}
    for text in texts:
        name, spec, policy = _parse_alias(text)
        existing = aliases.get(name)
        if existing is None:
            aliases[name] = Alias(name, (spec,), policy)
            continue
        if existing.numa_policy != policy or existing.specs[0].get("dev_type") != spec.get("dev_type"):
            raise AliasInvalid(text=text, why=f"another alias {name} has another device_type or numa_policy")
        aliases[name] = Alias(name, (*existing.specs, spec), policy)
    return aliases


def _parse_alias(text: str) -> tuple[str, dict[str, str], NumaPolicy | None]:
    try:
        row = json.loads(text)
    except ValueError:
        raise AliasInvalid(text=text, why="it is not JSON") from None
    if not isinstance(row, dict) or not str(row.get("name", "")).strip():
        raise AliasInvalid(text=text, why="it is no map with a name")
    unknown = sorted(row.keys() - _ALIAS_KEYS)
    if unknown:
        raise AliasInvalid(text=text, why=f"it has no {', '.join(unknown)}")
    kind, policy = row.get("device_type"), row.get("numa_policy")
    if kind is not None and kind not in TYPES:
        raise AliasInvalid(text=text, why=f"device_type is none of {', '.join(TYPES)}")
    if policy is not None and policy not in NUMA_POLICIES:
        raise AliasInvalid(text=text, why=f"numa_policy is none of {', '.join(NUMA_POLICIES)}")
    return str(row["name"]), _parse_spec(row, kind, text), policy


def _parse_spec(row: Mapping[str, Any], kind: str | None, text: str) -> dict[str, str]:
    spec: dict[str, str] = {}
    for key in ("vendor_id", "product_id"):
        if key in row:
            spec[key] = str(row[key]).lower()
            if not _ID.fullmatch(spec[key]):
                raise AliasInvalid(text=text, why=f"{key} is not four hexadecimal digits")
    if kind is not None:
        spec["dev_type"] = kind
    if "live_migratable" in row:
        spec["live_migratable"] = "true" if str(row["live_migratable"]).lower() in ("yes", "true") else "false"
    spec |= {key: str(row[key]) for key in ("resource_class", "traits") if row.get(key)}
    if not spec.keys() & {"vendor_id", "product_id", "resource_class"}:
        raise AliasInvalid(text=text, why="it needs vendor_id and product_id, or a resource_class")
    return spec


def from_flavor(
    extra_specs: Mapping[str, str], properties: Mapping[str, Any], aliases: Mapping[str, Alias]
) -> tuple[PciRequest, ...]:
    """Build the PCI requests from a flavor's `pci_passthrough:alias`, in the order given there.

    Raises AliasUnknown if an alias is not configured, and AliasRequestInvalid if the extra spec is malformed.
    """
    text = extra_specs.get("pci_passthrough:alias")
    override = get_affinity_policy(extra_specs, properties)
    if not text:
        return ()
    requests = []
    for part in text.split(","):
        match = _ALIAS_AND_COUNT.fullmatch(part)
        if match is None:
            raise AliasRequestInvalid(why=f"pci_passthrough:alias is {text!r}; it must be name:count, …")
        name, count = match[1].strip(), int(match[2])
        if name not in aliases:
            raise AliasUnknown(alias=name)
        if count:
            alias = aliases[name]
            specs = tuple(dict(spec) for spec in alias.specs)
            requests.append(PciRequest(ids.new_uuid(), count, specs, name, override or alias.numa_policy))
    return tuple(requests)


def get_affinity_policy(extra_specs: Mapping[str, str], properties: Mapping[str, Any]) -> NumaPolicy | None:
    """Return the PCI NUMA affinity policy set by the flavor or image.

    Raises AliasRequestInvalid if the policy is unknown, or if flavor and image disagree.
    """
    by_flavor, by_image = extra_specs.get("hw:pci_numa_affinity_policy"), properties.get("hw_pci_numa_affinity_policy")
    if by_flavor is not None and by_image is not None and by_flavor != by_image:
        raise AliasRequestInvalid(
            why="The flavor's hw:pci_numa_affinity_policy and the image's hw_pci_numa_affinity_policy must be equal."
        )
    requested = by_flavor if by_flavor is not None else by_image
    for policy in NUMA_POLICIES:
        if requested == policy:
            return policy
    if requested is not None:
        raise AliasRequestInvalid(
            why=f"hw:pci_numa_affinity_policy is {requested!r}; it must be one of {', '.join(NUMA_POLICIES)}."
        )
    return None


def to_json(requests: Sequence[PciRequest]) -> str:
    """Serialize PCI requests to JSON."""
    return msgspec.json.encode(requests).decode()


_decode = msgspec.json.Decoder(tuple[PciRequest, ...]).decode


def from_json(data: str) -> tuple[PciRequest, ...]:
    """Parse PCI requests from JSON."""
    return _decode(data)
