"""The provider attributes of networks: one segment in `provider:*`, or several in `segments`.

A network's own columns hold the segment to which its ports are bound: the first that has a physical network, or else
the first. The column `segments` is null unless there are several.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, field_types
from kilonova.embedded.network.api_conventions import ADMINS, Request
from kilonova.embedded.network.tables import networks
from kilonova.embedded.resource.definition import Attribute
from kilonova.http.fields import Converted, Enum, Field, Int, Obj, Type
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection

_MAX_VLAN: Final = 4094
# Terraform sends "" and 0 for the values that a segment does not have.
_TYPES: Final[dict[str, Type]] = {
    "network_type": Enum("local", "flat", "vlan", "vxlan", "gre", "geneve"),
    "physical_network": Converted(field_types.text(64, null=True), lambda name: name or None),
    "segmentation_id": Converted(Int(0, 2**24 - 1, null=True), lambda number: int(number) or None),
}
_DEFAULTS: Final[Row] = dict.fromkeys(_TYPES) | {"network_type": "local"}
_SEGMENT: Final = Obj(*(Field(f"provider:{name}", kind, name == "network_type") for name, kind in _TYPES.items()))


def _get_own(network: Row) -> Row:
    return {name: network[name] for name in _TYPES}


def _parse(segments: list[Row]) -> list[Row]:
    return [{name: segment.get(f"provider:{name}") for name in _TYPES} for segment in segments]


def _check(segment: Row) -> None:
    kind, physical, number = (segment[name] for name in _TYPES)
    if kind == "vlan" and (physical is None or (number or 0) > _MAX_VLAN):
        raise errors.InvalidInput(reason="a vlan network needs a physical network and a segmentation id up to 4094")
    if kind == "flat" and (physical is None or number is not None):
        raise errors.InvalidInput(reason="a flat network has a physical network and no segmentation id")
    if kind not in ("vlan", "flat") and physical is not None:
        raise errors.InvalidInput(reason=f"a {kind} network has no physical network")


def _choose_vlan(c: Connection, physical_network: str, own: list[Row]) -> int:
    stored = networks.find(c, {"network_type": ["vlan", "flat"]})
    segments = [*own, *(segment for network in stored for segment in network["segments"] or [network])]
    taken = {segment["segmentation_id"] for segment in segments if segment["physical_network"] == physical_network}
    free = next((number for number in range(1, _MAX_VLAN + 1) if number not in taken), None)
    if free is None:
        raise errors.InvalidInput(reason=f"the physical network {physical_network} has no free VLAN")
    return free


def complete(c: Connection, network: Row) -> None:
    """Validate a new network's segments, choose missing VLAN ids, and set its columns. Raises InvalidInput."""
    if network["segments"] and _get_own(network) != _DEFAULTS:
        raise errors.InvalidInput(reason="segments and provider attributes cannot both be given")
    segments = _parse(network["segments"]) or [_get_own(network)]
    for segment in segments:
        _check(segment)
        if segment["network_type"] == "vlan" and segment["segmentation_id"] is None:
            segment["segmentation_id"] = _choose_vlan(c, segment["physical_network"], segments)
    network |= next((segment for segment in segments if segment["physical_network"]), segments[0])
    network["segments"] = segments if len(segments) > 1 else None


def apply_changes(network: Row, changes: Row) -> None:
    """Validate an update's provider attributes, and reduce them to columns.

    Raises InvalidInput for any change but that of the segmentation id of a network with one segment.
    """
    current = network["segments"] or [_get_own(network)]
    given = {name: changes.pop(name) for name in _TYPES if name in changes}
    if "segments" in changes and given:
        raise errors.InvalidInput(reason="segments and provider attributes cannot both be given")
    requested = _parse(changes.pop("segments")) if "segments" in changes else [current[0] | given, *current[1:]]
    if requested == current:
        return
    number = requested[0]["segmentation_id"] if requested else None
    if len(current) > 1 or number is None or requested != [current[0] | {"segmentation_id": number}]:
        raise errors.InvalidInput(reason="only the segmentation id of a network with one segment can be changed")
    _check(requested[0])
    changes["segmentation_id"] = number


def _render_segments(network: Row, req: Request) -> Any:
    segments = network["segments"]
    return [{f"provider:{name}": segment[name] for name in _TYPES} for segment in segments] if segments else ABSENT


def _declare(name: str) -> Attribute:
    def get(network: Row, req: Request) -> Any:
        return ABSENT if network["segments"] else network[name]

    return Attribute(f"provider:{name}", _TYPES[name], _DEFAULTS[name], "both", ADMINS, ADMINS, name, get)


PROVIDER_ATTRIBUTES: Final = (
    *map(_declare, _TYPES),
    Attribute("segments", field_types.List(_SEGMENT, 20), [], set_by=ADMINS, seen_by=ADMINS, get=_render_segments),
)
