"""The bulk JSON encoding of allocation candidates equals encoding them one by one."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings

from kilonova.core import json
from kilonova.placement.api import candidate_view
from kilonova.placement.candidates import search, snapshot_update
from kilonova.placement.candidates.request import Candidates, Query
from kilonova.placement.candidates.snapshot import ProviderRecord, ProviderSnapshot
from kilonova.placement.store.name_tables import NameTables
from tests.unit.placement.candidates.hypothesis_strategies import CLASSES, SHARES, TRAITS, queries, worlds

fuzz = settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))

_CLASSES = {id_: f"CUSTOM_CLASS_{id_}" for id_ in CLASSES}
_TRAITS = {id_: f"CUSTOM_TRAIT_{id_}" for id_ in (*TRAITS, SHARES)}
_NAMES = NameTables(
    {name: id_ for id_, name in _CLASSES.items()},
    _CLASSES,
    {},
    {name: id_ for id_, name in _TRAITS.items()},
    _TRAITS,
    {},
    {},
)


def _built(answers: Candidates, snapshot: ProviderSnapshot) -> list[dict[str, Any]]:
    found = []
    for rows in answers.rows:
        allocations: dict[str, dict[str, int]] = {}
        mappings: dict[str, list[str]] = {}
        for row, slot in zip(rows, answers.slots, strict=True):
            uuid = snapshot.info[row].uuid
            if uuid not in mappings.setdefault(slot.suffix, []):
                mappings[slot.suffix].append(uuid)
            for class_id, amount in slot.needs:
                there = allocations.setdefault(uuid, {})
                there[_CLASSES[class_id]] = there.get(_CLASSES[class_id], 0) + amount
        found.append(
            {
                "allocations": {uuid: {"resources": resources} for uuid, resources in allocations.items()},
                "mappings": mappings,
            }
        )
    return found


@pytest.mark.integration
@fuzz
@given(worlds(), queries())
def test_answers_of_every_pattern_are_encoded_in_their_order(api: list[ProviderRecord], query: Query) -> None:
    snapshot = snapshot_update.build(api)
    answers = search.find(snapshot, query, sharing=SHARES)
    first = json.loads(candidate_view.encode(answers, snapshot, _NAMES))
    assert first["allocation_requests"] == _built(answers, snapshot)
    roots = {int(snapshot.root[row]) for rows in answers.rows for row in rows}
    assert set(first["provider_summaries"]) == {
        shown.uuid for row, shown in enumerate(snapshot.info) if shown and int(snapshot.root[row]) in roots
    }
    assert json.loads(candidate_view.encode(answers, snapshot, _NAMES)) == first, "the kept summaries differ"
