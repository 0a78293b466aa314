"""PCI devices in Placement: one resource provider per card, and one request group per requested device."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

import os_resource_classes
import os_traits

from kilonova.core import ids
from kilonova.core.errors import Invalid
from kilonova.core.pci.pools import Pools
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import ResourceGroup

_NAMESPACE: Final = "d3c1a7f2-6a0e-5b57-8f0e-6e0b7b6d9a35"  # never change it: the providers' uuids derive from it
_CLASSES: Final = frozenset(os_resource_classes.STANDARDS)
_TRAITS: Final = frozenset(os_traits.get_traits())


class AliasAmbiguous(Invalid):
    """A PCI alias has several alternatives, which a Placement query cannot express."""

    code = "alias_ambiguous"
    message = "PCI alias {alias} has several alternatives, which Placement cannot be asked for; define it once."


def provider_uuid(root: str, address: str) -> str:
    """The uuid of a card's resource provider, derived from the host's root provider and the card's PCI address."""
    return ids.derived_uuid(_NAMESPACE, f"{root} {address}")


def resource_class(settings: Mapping[str, str], vendor_id: str, product_id: str) -> str:
    """Return the resource class that an alias or device spec sets, else one made of vendor and product id."""
    chosen = settings.get("resource_class")
    if not chosen:
        return f"CUSTOM_PCI_{vendor_id}_{product_id}".upper()
    name = _normal(chosen)
    return name if name in _CLASSES or name.startswith("CUSTOM_") else f"CUSTOM_{name}"


def traits(settings: Mapping[str, str]) -> frozenset[str]:
    """Return the traits in the comma-separated `traits` of an alias or device spec."""
    names = (_normal(part) for part in settings.get("traits", "").split(",") if part.strip())
    return frozenset(name if name in _TRAITS or name.startswith("CUSTOM_") else f"CUSTOM_{name}" for name in names)


def _normal(name: str) -> str:
    return re.sub(r"[^A-Z0-9_]", "_", name.strip().upper())


def groups(requests: Sequence[PciRequest]) -> tuple[ResourceGroup, ...]:
    """Return a request group for each device requested by an alias.

    Devices of ports are not in Placement. AliasAmbiguous.
    """
    found = []
    for request in requests:
        if request.requester is not None:
            continue
        if len(request.specs) > 1:
            raise AliasAmbiguous(alias=request.alias)
        (spec,) = request.specs
        wanted = resource_class(spec, spec.get("vendor_id", ""), spec.get("product_id", ""))
        found += [
            ResourceGroup(f"{request.id}-{number}", {wanted: 1}, tuple(sorted(traits(spec))))
            for number in range(request.count)
        ]
    return tuple(found)


def providers_of(requests: Sequence[PciRequest], mappings: Mapping[str, Sequence[str]]) -> dict[str, list[str]]:
    """PCI request id to the providers of its devices, for requests with request groups.

    mappings: of an allocation candidate: request group suffix to providers.
    """
    found: dict[str, list[str]] = {}
    for request in requests:
        suffixes = (f"{request.id}-{number}" for number in range(request.count))
        providers = [mappings[suffix][0] for suffix in suffixes if mappings.get(suffix)]
        if providers:
            found[request.id] = providers
    return found


def addresses_of(root: str, providers: Mapping[str, Sequence[str]], pools: Pools) -> dict[str, list[str]]:
    """Replace the providers' uuids in the result of `providers_of` by PCI addresses on the host.

    root: the host's root provider. The uuid of a card that is in no pool stays.
    """
    cards = {provider_uuid(root, pool.provider): pool.provider for pool in pools if pool.provider}
    return {request: [cards.get(uuid, uuid) for uuid in uuids] for request, uuids in providers.items()}
