"""PCI requests of guests, and the aliases (`[pci] alias`) by which flavors request devices."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from typing import Any, Final, Literal

import msgspec

from kilonova.core import ids, json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.pci.devices import parse_boolean, parse_json

LOG = logging.getLogger(__name__)

NumaPolicy = Literal["required", "legacy", "preferred", "socket"]
NUMA_POLICIES: Final = ("required", "legacy", "preferred", "socket")

_ALIAS_KEYS = frozenset({
    "name", "capability_type", "product_id", "vendor_id", "device_type", "numa_policy", "resource_class", "traits",
    "live_migratable",
})  # fmt: skip
_ALIAS_AND_COUNT = re.compile(r"\s*([^:,]+):(\d+)\s*")
_ALIAS_TYPES: Final = ("type-PCI", "type-PF", "type-VF")  # only ports can request vDPA devices
_ID = re.compile(r"[0-9a-f]{4}")


class AliasInvalid(Invalid):
    """A value of `[pci] alias` is invalid; the service does not start."""

    code, message = "alias_invalid", "[pci] alias {text} cannot be used: {why}."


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

    @property
    def is_live_migratable(self) -> bool:
        """Whether the request asks only for devices that can move with a running guest."""
        return all(spec.get("live_migratable") == "true" for spec in self.specs)


def parse_aliases(texts: Iterable[str], *, in_placement: bool = False) -> dict[str, Alias]:
    """Parse the values of `[pci] alias`, each a JSON object. Values with the same name are alternatives.

    in_placement: `[filter_scheduler] pci_in_placement`.

    Raises AliasInvalid if a value is malformed or alternatives conflict.
    """
    aliases: dict[str, Alias] = {}
    for text in texts:
        try:
            alias = _parse_alias(parse_json(text), in_placement)
            aliases[alias.name] = (
                _add_alternative(aliases[alias.name], alias, in_placement) if alias.name in aliases else alias
            )
        except ValueError as error:
            raise AliasInvalid(text=text or '""', why=str(error)) from None
    return aliases


def _add_alternative(first: Alias, other: Alias, in_placement: bool) -> Alias:
    if in_placement:
        raise ValueError("with [filter_scheduler] pci_in_placement, a name has one alias; use a common resource_class")
    if len({(alias.numa_policy or "legacy", alias.specs[0].get("dev_type")) for alias in (first, other)}) > 1:
        raise ValueError(f"another alias {first.name} has another device_type or numa_policy")
    return Alias(first.name, first.specs + other.specs, first.numa_policy)


def _parse_alias(row: Any, in_placement: bool) -> Alias:
    if not isinstance(row, dict) or not isinstance(row.get("name"), str) or not 0 < len(row["name"].strip()) <= 256:
        raise ValueError("it is not a JSON object with a name of 1 to 256 characters")
    if unknown := sorted(row.keys() - _ALIAS_KEYS):
        similar = get_close_matches(unknown[0].lower(), _ALIAS_KEYS, 1, 0.8)
        hint = f" (did you mean {similar[0]}?)" if similar else ""
        raise ValueError(f"an alias has no {', '.join(unknown)}{hint}")
    for key, choices in (("device_type", _ALIAS_TYPES), ("numa_policy", NUMA_POLICIES), ("capability_type", ("pci",))):
        if key in row and row[key] not in choices:
            raise ValueError(f"{key} is none of {', '.join(choices)}")
    spec, name = _parse_spec(row), row["name"].strip()
    known_ids = spec.keys() & {"vendor_id", "product_id"}
    if in_placement and len(known_ids) < 2 and "resource_class" not in spec:
        raise ValueError("it needs vendor_id and product_id, or a resource_class")
    if not in_placement and not known_ids:
        raise ValueError("it needs vendor_id and product_id, unless [filter_scheduler] pci_in_placement is set")
    if not in_placement and spec.keys() & {"resource_class", "traits"}:
        text = json.dump_str(row)
        LOG.warning("[pci] alias %s: resource_class and traits need [filter_scheduler] pci_in_placement", text)
    return Alias(name, (spec,), row.get("numa_policy"))


def _parse_spec(row: Mapping[str, Any]) -> dict[str, str]:
    spec: dict[str, str] = {}
    for key in ("vendor_id", "product_id"):
        if key in row:
            spec[key] = str(row[key]).lower()
            if not _ID.fullmatch(spec[key]):
                raise ValueError(f"{key} is not four hexadecimal digits")
    if "device_type" in row:
        spec["dev_type"] = row["device_type"]
    if "live_migratable" in row:
        spec["live_migratable"] = parse_boolean("live_migratable", row["live_migratable"])
    for key in ("resource_class", "traits"):
        if not isinstance(row.get(key, ""), str):
            raise ValueError(f"{key} is not a string")
    return spec | {key: row[key] for key in ("resource_class", "traits") if row.get(key)}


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
