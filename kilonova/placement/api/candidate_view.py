"""Encodes allocation candidates as the JSON body of a response.

Schedulers request a thousand candidates at a time in the newest format, so that one is optimized: the summaries of
providers are cached in encoded form in the snapshot, and candidates that differ only in their UUIDs are written with a
common template. Older formats are encoded from dictionaries.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, repeat
from typing import Any

import numpy as np

from kilonova.core import json
from kilonova.placement.candidates.request import Candidates, Slot
from kilonova.placement.candidates.snapshot import Ints, ProviderInfo, ProviderSnapshot, Rows, get_capacity_and_used
from kilonova.placement.store.name_tables import NameTables

Pattern = tuple[int, ...]
"""The number of each slot's provider, with a candidate's distinct providers numbered in order of first occurrence."""

_PLACEHOLDER = re.compile("<([0-9]+)>")
_MAX_SLOTS_BY_NUMBER = 18  # a pattern of n slots has a number below n!, and 20! is below 2**63


def encode(
    candidates: Candidates, snapshot: ProviderSnapshot, names: NameTables, members: Mapping[str, Any] | None = None
) -> bytes:
    """Encode the response body in the format of microversion 1.34 and later.

    members: extra top-level fields of the body.
    """
    table = _to_array(candidates)
    requests = _encode_requests(candidates, table, snapshot, names)
    rows = _select_summary_rows(table, snapshot, True)
    summaries = list(map(snapshot.encoded_summaries.__getitem__, rows))
    if None in summaries:
        summaries = [
            cached or _encode_and_cache_summary(snapshot, row, names)
            for row, cached in zip(rows, summaries, strict=True)
        ]
    return _join_body(requests, summaries, members)  # type: ignore[arg-type]  # no element is None any more


def _join_body(requests: Iterable[str], summaries: Iterable[bytes], members: Mapping[str, Any] | None = None) -> bytes:
    return b"".join(
        (
            b'{"allocation_requests":[',
            ",".join(requests).encode(),
            b'],"provider_summaries":{',
            b",".join(summaries),
            b"}," + json.dumps(members)[1:] if members else b"}}",
        )
    )


def _to_array(candidates: Candidates) -> Rows:
    """Return allocation candidates as a 2-D array of providers: one row each, one column per request part (slot)."""
    count, width = len(candidates.rows), len(candidates.slots)
    return np.fromiter(chain.from_iterable(candidates.rows), np.int32, count * width).reshape(count, width)


def _encode_requests(
    candidates: Candidates, table_of_all: Rows, snapshot: ProviderSnapshot, names: NameTables
) -> list[str]:
    """Encode allocation candidates as JSON. Candidates that differ only in provider UUIDs share a template."""
    encoded = [""] * len(table_of_all)
    for positions in _group_positions(_compute_pattern_ids(table_of_all)):
        table = table_of_all[positions]
        pattern, _ = _compute_pattern(table[0].tolist())
        columns: list[Iterable[str]] = []
        for n, text in enumerate(_PLACEHOLDER.split(_build_template(candidates.slots, pattern, names))):
            if n % 2 == 0:
                columns.append(repeat(text))
            else:
                rows = table[:, pattern.index(int(text))].tolist()
                columns.append([_get_info(snapshot, row).uuid for row in rows])
        texts = map("".join, zip(*columns, strict=False))
        if len(positions) == len(encoded):
            return list(texts)
        for position, text in zip(positions, texts, strict=True):
            encoded[position] = text
    return encoded


def _group_positions(numbers: Ints) -> list[list[int]]:
    """Return the array's indices, grouped by equal value."""
    order = np.argsort(numbers, kind="stable")
    starts = np.nonzero(np.diff(numbers[order]))[0] + 1
    return [positions.tolist() for positions in np.split(order, starts) if len(positions)]


def _compute_pattern_ids(table: Rows) -> Ints:
    """Return one id per allocation candidate; two ids are equal exactly if the candidates have the same pattern.

    A candidate's pattern says which parts of the request are served by the same provider.
    """
    if table.shape[1] > _MAX_SLOTS_BY_NUMBER:
        seen: dict[Pattern, int] = {}
        return np.array([seen.setdefault(_compute_pattern(rows)[0], len(seen)) for rows in table.tolist()], np.int64)
    numbers = np.zeros(len(table), np.int64)
    for slot in range(table.shape[1]):
        first = np.full(len(table), slot)
        for before in range(slot - 1, -1, -1):
            first[table[:, before] == table[:, slot]] = before
        numbers = numbers * (slot + 1) + first
    return numbers


def encode_before_1_34(
    candidates: Candidates,
    snapshot: ProviderSnapshot,
    names: NameTables,
    *,
    nested: bool,
    by_provider: bool,
    traits: bool,
    all_classes: bool,
) -> bytes:
    """Return the response body before microversion 1.34.

    Candidates are encoded one by one, because that takes less memory.
    """
    requested = {class_id for slot in candidates.slots for class_id, _ in slot.needs}
    requests = []
    for rows in candidates.rows:
        pattern, distinct = _compute_pattern(rows)
        amounts = _sum_by_provider(candidates.slots, pattern, names)
        entries = {_get_info(snapshot, row).uuid: amounts[n] for n, row in enumerate(distinct)}
        requests.append(json.dump_str({"allocations": _format_allocations(entries, by_provider)}))
    summaries = []
    for row in _select_summary_rows(_to_array(candidates), snapshot, nested):
        info = _get_info(snapshot, row)
        classes = set(info.classes) if all_classes else requested
        summary = _build_summary(snapshot, row, names, classes, traits=traits, nested=nested)
        summaries.append(_encode_summary(info.uuid, summary))
    return _join_body(requests, summaries)


def _format_allocations(entries: dict[str, dict[str, int]], by_provider: bool) -> Any:
    if by_provider:
        return {uuid: {"resources": resources} for uuid, resources in entries.items()}
    return [{"resource_provider": {"uuid": uuid}, "resources": resources} for uuid, resources in entries.items()]


def _get_info(snapshot: ProviderSnapshot, row: int) -> ProviderInfo:
    info = snapshot.info[row]
    assert info is not None
    return info


def _compute_pattern(rows: Sequence[int]) -> tuple[Pattern, list[int]]:
    numbers: dict[int, int] = {}
    pattern = tuple(numbers.setdefault(row, len(numbers)) for row in rows)
    return pattern, list(numbers)


def _sum_by_provider(slots: Sequence[Slot], pattern: Pattern, names: NameTables) -> list[dict[str, int]]:
    """Return the amounts by resource class that an allocation candidate takes from each of its providers.

    slots: the parts of the request.
    pattern: which provider serves each slot.
    """
    amounts: list[dict[str, int]] = [{} for _ in set(pattern)]
    for number, slot in zip(pattern, slots, strict=True):
        for class_id, amount in slot.needs:
            name = names.class_names[class_id]
            amounts[number][name] = amounts[number].get(name, 0) + amount
    return amounts


def _build_template(slots: Sequence[Slot], pattern: Pattern, names: NameTables) -> str:
    """Return an allocation candidate as JSON, with the placeholder `<n>` for the UUID of its n-th provider.

    slots: the parts of the request.
    pattern: which provider serves each slot.
    """
    allocations = {
        f"<{n}>": {"resources": resources}
        for n, resources in enumerate(_sum_by_provider(slots, pattern, names))
        if resources  # a group without resources is in the mappings only
    }
    mappings: dict[str, list[str]] = {}
    for number, slot in zip(pattern, slots, strict=True):
        providers = mappings.setdefault(slot.suffix, [])
        if f"<{number}>" not in providers:
            providers.append(f"<{number}>")
    return json.dump_str({"allocations": allocations, "mappings": mappings})


def _select_summary_rows(table: Rows, snapshot: ProviderSnapshot, whole_trees: bool) -> list[int]:
    """Return the snapshot rows of the providers to list in the response's `provider_summaries`.

    These are the candidates' providers or, with `whole_trees`, all providers of their trees.
    """
    used = np.zeros(len(snapshot), np.bool_)
    used[table] = True
    if whole_trees and not snapshot.flat:
        roots = np.zeros(len(snapshot), np.bool_)
        roots[snapshot.root[used]] = True
        used = roots[snapshot.root] & snapshot.alive
    rows: list[int] = np.nonzero(used)[0].tolist()
    return rows


def _build_summary(
    snapshot: ProviderSnapshot, row: int, names: NameTables, classes: set[int], *, traits: bool, nested: bool
) -> dict[str, Any]:
    info = _get_info(snapshot, row)
    resources = {}
    for class_id in info.classes:
        if class_id in classes:
            capacity, used = get_capacity_and_used(snapshot, row, class_id)
            resources[names.class_names[class_id]] = {"capacity": capacity, "used": used}
    body: dict[str, Any] = {"resources": resources}
    if traits:
        body["traits"] = [names.trait_names[trait] for trait in info.traits]
    if nested:
        body |= {"parent_provider_uuid": info.parent_uuid, "root_provider_uuid": info.root_uuid}
    return body


def _encode_and_cache_summary(snapshot: ProviderSnapshot, row: int, names: NameTables) -> bytes:
    """Encode a provider's summary with its key, and cache it until the provider changes."""
    info = _get_info(snapshot, row)
    body = _build_summary(snapshot, row, names, set(info.classes), traits=True, nested=True)
    encoded = _encode_summary(info.uuid, body)
    snapshot.encoded_summaries[row] = encoded
    return encoded


def _encode_summary(uuid: str, summary: dict[str, Any]) -> bytes:
    return b'"' + uuid.encode() + b'":' + json.dumps(summary)
