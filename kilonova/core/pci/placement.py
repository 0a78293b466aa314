"""PCI devices in Placement: one resource provider per card, and one request group per requested device."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

import os_resource_classes

from kilonova.core import ids, lazy_imports
from kilonova.core.errors import Invalid
from kilonova.core.pci.pools import Pools
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import ResourceGroup

with lazy_imports.postpone():
    import os_traits

_NAMESPACE: Final = "d3c1a7f2-6a0e-5b57-8f0e-6e0b7b6d9a35"  # never change it: the providers' uuids derive from it
_CLASSES: Final = frozenset(os_resource_classes.STANDARDS)


class AliasAmbiguous(Invalid):
    """A PCI alias has several alternatives, which a Placement query cannot express."""

    code = "alias_ambiguous"
    message = "PCI alias {alias} has several alternatives, which Placement cannot be asked for; define it once."


def provider_uuid(root: str, address: str) -> str:
    """Return the UUID of a card's resource provider, derived from the host's root provider and the PCI address."""
    return ids.derived_uuid(_NAMESPACE, f"{root} {address}")


def get_resource_class(settings: Mapping[str, str], vendor_id: str, product_id: str) -> str:
    """Return the resource class set by an alias or device spec; by default CUSTOM_PCI_<vendor>_<product>."""
    chosen = settings.get("resource_class")
    if not chosen:
        return f"CUSTOM_PCI_{vendor_id}_{product_id}".upper()
    name = chosen.strip().upper()
    return name if name in _CLASSES else _to_custom(name)


def parse_traits(settings: Mapping[str, str]) -> frozenset[str]:
    """Return the traits in the comma-separated `traits` of an alias or device spec."""
    names = (part.strip() for part in settings.get("traits", "").split(",") if part.strip())
    return frozenset(name if name in os_traits.get_traits() else _to_custom(name.upper()) for name in names)


def _to_custom(name: str) -> str:
    if name.startswith("CUSTOM_"):
        return re.sub(r"[^A-Z0-9_]", "_", name)
    return str(os_traits.normalize_name(name))


def build_request_groups(requests: Sequence[PciRequest]) -> tuple[ResourceGroup, ...]:
    """Build a Placement request group for each device requested through a PCI alias.

    Devices for ports are not tracked in Placement. Raises AliasAmbiguous if an alias has several alternatives.
    """
    request_groups = []
    for request in requests:
        if request.requester is not None:
            continue
        if len(request.specs) > 1:
            raise AliasAmbiguous(alias=request.alias)
        (spec,) = request.specs
        class_name = get_resource_class(spec, spec.get("vendor_id", ""), spec.get("product_id", ""))
        request_groups += [
            ResourceGroup(f"{request.id}-{number}", {class_name: 1}, tuple(sorted(parse_traits(spec))))
            for number in range(request.count)
        ]
    return tuple(request_groups)


def get_providers(requests: Sequence[PciRequest], mappings: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """Map each PCI request id to the resource providers of its devices; requests without groups are omitted.

    mappings: an allocation candidate's mapping of request group suffixes to providers.
    """
    by_request: dict[str, list[str]] = {}
    for request in requests:
        suffixes = (f"{request.id}-{number}" for number in range(request.count))
        providers = [mappings[suffix][0] for suffix in suffixes if mappings.get(suffix)]
        if providers:
            by_request[request.id] = providers
    return by_request


def to_addresses(root: str, providers: Mapping[str, Sequence[str]], pools: Pools) -> dict[str, list[str]]:
    """Replace the provider UUIDs in the result of `get_providers` by the PCI addresses of the host's cards.

    root: UUID of the host's root provider. The UUID of a card that is in no pool is left unchanged.
    """
    cards = {pool.provider_uuid or provider_uuid(root, pool.provider): pool.provider for pool in pools if pool.provider}
    return {request: [cards.get(uuid, uuid) for uuid in uuids] for request, uuids in providers.items()}
