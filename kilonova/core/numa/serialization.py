"""JSON serialization of NUMA topologies, for tables, reports and messages.

CPU sets are written like `0-3,8`; empty values are omitted.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any

from kilonova.core import json
from kilonova.core.numa.cpus import format_mask, list_cpus, parse, to_mask
from kilonova.core.numa.topology import GuestCell, GuestTopology, HostCell, HostTopology, Pages


def dump_host(host: HostTopology) -> str:
    """Serialize a host's NUMA topology to JSON. Equal topologies give equal strings."""
    return json.dump_str({"cells": [_dump_host_cell(cell) for cell in host.cells]})


@lru_cache(maxsize=4096)
def load_host(data: str) -> HostTopology:
    """Parse a host's NUMA topology from JSON. Cached, because hosts with equal hardware and usage have equal JSON."""
    return HostTopology(
        tuple(
            HostCell(
                row["id"],
                _parse_mask(row, "cpuset"),
                _parse_mask(row, "pcpuset"),
                row["memory_mb"],
                row.get("cpu_usage", 0),
                row.get("memory_usage", 0),
                _parse_mask(row, "pinned"),
                _parse_cores(tuple(row.get("siblings", ()))),
                tuple(Pages(*pages) for pages in row.get("pages", ())),
                row.get("socket"),
                tuple(row.get("physnets", ())),
                row.get("tunneled", False),
            )
            for row in json.loads(data)["cells"]
        )
    )


@lru_cache(maxsize=256)
def _parse_cores(texts: tuple[str, ...]) -> tuple[int, ...]:
    """Return the masks of a cell's cores. Cached, so that hosts with equal hardware share them."""
    return tuple(parse(core) for core in texts)


def dump_guest(guest: GuestTopology) -> str:
    """Serialize a guest's NUMA topology to JSON, whether or not it is fitted to a host."""
    return json.dump_str(
        _omit_empty(
            {
                "cells": [_dump_guest_cell(cell) for cell in guest.cells],
                "cpu_policy": guest.cpu_policy,
                "thread_policy": guest.thread_policy,
                "emulator_threads": guest.emulator_threads,
            }
        )
    )


def load_guest(data: str) -> GuestTopology:
    """Parse a guest's NUMA topology from JSON."""
    document = json.loads(data)
    return GuestTopology(
        tuple(_load_guest_cell(row) for row in document["cells"]),
        document.get("cpu_policy", "shared"),
        document.get("thread_policy"),
        document.get("emulator_threads"),
    )


def _dump_host_cell(cell: HostCell) -> dict[str, Any]:
    return _omit_empty(
        {
            "id": cell.id,
            "cpuset": format_mask(cell.cpuset),
            "pcpuset": format_mask(cell.pcpuset),
            "memory_mb": cell.memory_mb,
            "cpu_usage": cell.cpu_usage,
            "memory_usage": cell.memory_usage,
            "pinned": format_mask(cell.pinned),
            "siblings": [format_mask(core) for core in cell.siblings],
            "pages": [[row.size_kb, row.total, row.used, row.reserved] for row in cell.pages],
            "socket": cell.socket,
            "physnets": list(cell.physnets),
            "tunneled": cell.tunneled,
        }
    )


def _dump_guest_cell(cell: GuestCell) -> dict[str, Any]:
    return _omit_empty(
        {
            "id": cell.id,
            "cpuset": format_mask(cell.cpuset),
            "pcpuset": format_mask(cell.pcpuset),
            "memory_mb": cell.memory_mb,
            "page_size": cell.page_size,
            "host_cell": cell.host_cell,
            "pinning": [list(pair) for pair in cell.pinning],
            "emulator": format_mask(cell.emulator),
            "siblings": [list_cpus(core) for core in cell.siblings],
        }
    )


def _load_guest_cell(row: dict[str, Any]) -> GuestCell:
    return GuestCell(
        row["id"],
        _parse_mask(row, "cpuset"),
        _parse_mask(row, "pcpuset"),
        row["memory_mb"],
        row.get("page_size"),
        row.get("host_cell"),
        tuple((pair[0], pair[1]) for pair in row.get("pinning", ())),
        _parse_mask(row, "emulator"),
        tuple(to_mask(core) for core in row.get("siblings", ())),
    )


def _parse_mask(row: dict[str, Any], key: str) -> int:
    """Parse the CPU set at `key` into a mask; 0 if the key is missing."""
    return parse(row[key]) if key in row else 0


_KEEP_ZERO = frozenset({"id", "memory_mb", "host_cell", "socket"})  # keys of which a zero is not omitted


def _omit_empty(document: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in document.items() if value or (key in _KEEP_ZERO and value is not None)}
