"""The provider attributes of networks: one segment in `provider:*`, or several in `segments`.

A network's own columns hold the segment to which its ports are bound: the first that has a physical network, or else
the first. The column `segments` is null unless there are several.
"""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.errors import Conflict
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, field_types
from kilonova.embedded.network.api_conventions import ADMINS, Request
from kilonova.embedded.network.tables import NETWORKS, milestones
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
_IN_USE: Final[dict[str, type[Conflict]]] = {"flat": errors.FlatNetworkInUse, "vlan": errors.VlanIdInUse}
_LOCK: Final = "segments"
_WITH_SEGMENTS: Final = sa.select(*(NETWORKS.c[name] for name in (*_TYPES, "segments"))).where(
    sa.or_(NETWORKS.c.network_type != "local", NETWORKS.c.segments.is_not(None))
)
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
    if kind == "local" and number is not None:
        raise errors.InvalidInput(reason="a segmentation id needs a network type that has one")


def _identify(segment: Row) -> tuple[Any, ...]:
    return tuple(segment[name] for name in _TYPES)


def _list_taken(c: Connection, segments: list[Row]) -> set[tuple[Any, ...]]:
    """Return the segments of all networks that could equal one of these.

    No index makes segments unique, so this locks a row that all such requests lock.
    """
    if not any(segment["physical_network"] or segment["segmentation_id"] for segment in segments):
        return set()
    if milestones.get(c, _LOCK, lock=True) is None:
        milestones.insert(c, {"name": _LOCK})
    stored = c.execute(_WITH_SEGMENTS).mappings()
    return {_identify(segment) for network in stored for segment in network["segments"] or [network]}


def _reserve(segment: Row, taken: set[tuple[Any, ...]]) -> None:
    """Add a segment to those that are taken, with a free VLAN id if it needs one."""
    kind, physical, number = _identify(segment)
    if kind == "vlan" and number is None:
        free = (number for number in range(1, _MAX_VLAN + 1) if (kind, physical, number) not in taken)
        segment["segmentation_id"] = next(free, None)
        if segment["segmentation_id"] is None:
            raise errors.InvalidInput(reason=f"the physical network {physical} has no free VLAN")
    elif (physical or number) and (kind, physical, number) in taken:
        raise _IN_USE.get(kind, errors.TunnelIdInUse)(physical_network=physical, segmentation_id=number)
    taken.add(_identify(segment))


def complete(c: Connection, network: Row) -> None:
    """Validate a new network's segments, choose missing VLAN ids, and set its columns.

    Raises InvalidInput, or a conflict if another network has one of the segments.
    """
    if network["segments"] and any(_get_own(network).values()):
        raise errors.SegmentsSetInConjunctionWithProviders
    segments = _parse(network["segments"]) or [_get_own(network) | {"network_type": network["network_type"] or "local"}]
    explicit = [_identify(one) for one in segments if one["network_type"] == "flat" or one["segmentation_id"]]
    if len(set(explicit)) < len(explicit):
        raise errors.SegmentsContainDuplicateEntry
    taken = _list_taken(c, segments)
    for segment in sorted(segments, key=lambda one: one["segmentation_id"] is None):
        _check(segment)
        _reserve(segment, taken)
    network |= next((segment for segment in segments if segment["physical_network"]), segments[0])
    network["segments"] = segments if len(segments) > 1 else None


def apply_changes(c: Connection, network: Row, changes: Row) -> None:
    """Validate an update's provider attributes, and reduce them to columns.

    Raises InvalidInput for any change but that of the VLAN id of a network with one segment.
    """
    current = network["segments"] or [_get_own(network)]
    given = {name: changes.pop(name) for name in _TYPES if name in changes}
    if "segments" in changes and given:
        raise errors.SegmentsSetInConjunctionWithProviders
    requested = _parse(changes.pop("segments")) if "segments" in changes else [current[0] | given, *current[1:]]
    is_vlan = current[0]["network_type"] == "vlan"
    if requested == current and (is_vlan or given.get("segmentation_id") is None):
        return
    number = requested[0]["segmentation_id"] if requested else None
    if not is_vlan or number is None or requested != [current[0] | {"segmentation_id": number}]:
        raise errors.InvalidInput(reason="only the VLAN id of a network with one segment can be changed")
    _check(requested[0])
    _reserve(requested[0], _list_taken(c, requested))
    changes["segmentation_id"] = number


def _render_segments(network: Row, req: Request) -> Any:
    segments = network["segments"]
    return [{f"provider:{name}": segment[name] for name in _TYPES} for segment in segments] if segments else ABSENT


def _declare(name: str) -> Attribute:
    def get(network: Row, req: Request) -> Any:
        return ABSENT if network["segments"] else network[name]

    return Attribute(f"provider:{name}", _TYPES[name], None, "both", ADMINS, ADMINS, name, get)


PROVIDER_ATTRIBUTES: Final = (
    *map(_declare, _TYPES),
    Attribute(
        "segments",
        field_types.List(_SEGMENT, 20, repeatable=lambda segment: True),
        [],
        set_by=ADMINS,
        seen_by=ADMINS,
        get=_render_segments,
    ),
)
