"""Two long-lived Placement processes match a brute-force search while the data changes between queries.

Providers, traits and resource classes are created and deleted. A model of the database predicts each response.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pytest
import sqlalchemy as sa
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from kilonova.conf.load import load
from kilonova.core import ids
from kilonova.placement.app import OPS, make_app
from kilonova.placement.candidates.request import Query
from kilonova.placement.candidates.snapshot import ProviderRecord
from kilonova.placement.policy import make_policy
from kilonova.placement.store.db_sync import prepare
from kilonova.sql.engine import Database
from tests.http.placement.candidate_oracle import (
    CLASSES,
    TRAITS,
    apply_changes,
    candidates,
    check,
    create_custom_names,
    drop_empty_groups,
    query_string,
    summaries,
    uuid_of,
)
from tests.http.placement.conftest import PlacementClient
from tests.unit.placement.candidates.hypothesis_strategies import AGGREGATES, NOW, queries
from tests.unit.placement.candidates.hypothesis_strategies import numbers as stocks

PROVIDERS: Final = frozenset(range(1, 6))
NAMES: Final = {"resource_classes": CLASSES, "traits": TRAITS}
CUSTOM: Final = {2, 3}
"""The numbers of the classes and traits that can be deleted."""
POLICY: Final = make_policy(OPS, load(application="placement", warn=False))

sides = st.integers(0, 1)
numbers = st.integers(0, 9)
classes = st.sampled_from(sorted(CLASSES))
kinds = st.sampled_from(sorted(NAMES))
asked = queries().map(drop_empty_groups)


class PlacementStateMachine(RuleBasedStateMachine):
    """A Hypothesis state machine of two Placement processes on one database, and a model of that database.

    `api` holds the model's providers by number, `names` the numbers of the existing classes and traits. template: a
    database without providers. reused: whether the database reuses the IDs of deleted rows.
    """

    template: Path
    reused: bool

    def __init__(self) -> None:
        super().__init__()
        path = self.template.with_name(f"{ids.new_hex()}.db")
        shutil.copy(self.template, path)
        self.databases = [Database(f"sqlite:///{path}") for _ in range(2)]
        self.sides = [PlacementClient(make_app(database, policy=POLICY)) for database in self.databases]
        self.api: dict[int, ProviderRecord] = {}
        self.names = {kind: set(names) for kind, names in NAMES.items()}
        self.steps = 0

    def teardown(self) -> None:
        for database in self.databases:
            database.dispose()

    def _forget_ids(self) -> None:
        if self.reused:
            with self.databases[0].write() as connection:
                connection.execute(sa.text("UPDATE sqlite_sequence SET seq = 0"))

    # -- searches ----------------------------------------------------------------------------------------------------

    @initialize(standing=st.lists(asked, min_size=3, max_size=3))
    def choose_standing_queries(self, standing: list[Query]) -> None:
        self.standing = standing
        self.answers: dict[int, dict[str, Any]] = {}

    @invariant()
    def standing_queries_are_answered(self) -> None:
        """Check a fixed query every fourth step, so that processes with a stale snapshot are tested too."""
        self.steps += 1
        if self.steps % 4 == 0:
            self.search(self.steps // 4 % 2, self.standing[self.steps % 3])

    @rule(side=sides, query=asked)
    def search(self, side: int, query: Query) -> None:
        if all(self._knows(query, kind) for kind in NAMES):
            check(self.sides[side], list(self.api.values()), query)
            assert self.sides[side].app.service.api.snapshots.rebuilds == 1, "the snapshot failed and was read anew"
        else:
            assert self.sides[side]("GET", f"/allocation_candidates?{query_string(query)}").status == 400

    @rule(side=sides, which=st.integers(0, 2))
    def update_answer(self, side: int, which: int) -> None:
        """Check that an earlier response of either process plus the changes since equals a full response."""
        path, earlier = f"/allocation_candidates?{query_string(self.standing[which])}", self.answers.get(which)
        position = "none" if earlier is None else str(earlier["position"])
        reply = self.sides[side]("GET", path, KILONOVA_CHANGES_SINCE=position)
        if reply.status != 200 or "position" not in reply.body:
            self.answers.pop(which, None)
            return
        self.answers[which] = apply_changes(earlier, reply.body)
        whole = self.sides[side]("GET", path).body
        assert candidates(self.answers[which]) == candidates(whole)
        assert summaries(self.answers[which]) == summaries(whole)

    def _knows(self, query: Query, kind: str) -> bool:
        if kind == "traits":
            groups = [one for group in query.groups for one in (*group.required, group.forbidden)]
            named = query.root_required.union(query.root_forbidden, *groups)
        else:
            named = frozenset(class_id for group in query.groups for class_id, _ in group.resources)
        return named <= self.names[kind]

    # -- providers ---------------------------------------------------------------------------------------------------

    @rule(side=sides, number=numbers, above=st.one_of(st.none(), numbers))
    def make_provider(self, side: int, number: int, above: int | None) -> None:
        number = _one_of(PROVIDERS - self.api.keys(), number)
        parent = self.api[_one_of(self.api, above)] if above is not None and self.api else None
        if number:
            facts = ProviderRecord(
                number,
                f"u{number}",
                f"n{number}",
                0,
                parent.id if parent else None,
                parent.root_id if parent else number,
                NOW,
                {},
            )
            body = {"name": facts.name, "uuid": uuid_of(facts.uuid)}
            body |= {"parent_provider_uuid": uuid_of(parent.uuid)} if parent else {}
            assert self.sides[side]("POST", "/resource_providers", body).status == 200
            self.api[number] = facts

    @rule(side=sides, number=numbers)
    def delete_provider(self, side: int, number: int) -> None:
        number = _one_of(self.api, number)
        if number:
            facts = self.api[number]
            busy = any(one.parent_id == number for one in self.api.values()) or any(_used(facts).values())
            status = self.sides[side]("DELETE", f"/resource_providers/{uuid_of(facts.uuid)}").status
            assert status == (409 if busy else 204)
            if not busy:
                del self.api[number]
                self._forget_ids()

    @rule(side=sides, number=numbers, other=numbers)
    def replace_provider(self, side: int, number: int, other: int) -> None:
        self.delete_provider(side, number)
        self.make_provider(side, other, None)

    @rule(side=sides, number=numbers, stock=st.dictionaries(classes, stocks, max_size=2))
    def put_inventories(self, side: int, number: int, stock: dict[int, tuple[int, int, int, int, int]]) -> None:
        number = _one_of(self.api, number)
        if number:
            used = _used(self.api[number])
            records = {
                CLASSES[n]: {"total": total, "min_unit": low, "max_unit": high, "step_size": step}
                for n, (total, _, low, high, step) in stock.items()
            }
            unknown = stock.keys() - self.names["resource_classes"]
            in_use = any(amount for n, amount in used.items() if n not in stock)
            status = self._put(side, number, "inventories", records)
            assert status == (400 if unknown else 409 if in_use else 200)
            if status == 200:
                now = {n: (one[0], used.get(n, 0), *one[2:]) for n, one in stock.items()}
                self.api[number] = replace(self.api[number], inventories=now)

    @rule(side=sides, number=numbers, traits=st.sets(st.sampled_from(sorted(TRAITS)), max_size=2))
    def put_traits(self, side: int, number: int, traits: set[int]) -> None:
        number = _one_of(self.api, number)
        if number:
            status = self._put(side, number, "traits", [TRAITS[n] for n in sorted(traits)])
            assert status == (200 if traits <= self.names["traits"] else 400)
            if status == 200:
                self.api[number] = replace(self.api[number], traits=tuple(sorted(traits)))

    @rule(side=sides, number=numbers, groups=st.sets(st.sampled_from(AGGREGATES), max_size=2))
    def put_aggregates(self, side: int, number: int, groups: set[str]) -> None:
        number = _one_of(self.api, number)
        if number:
            assert self._put(side, number, "aggregates", [uuid_of(name) for name in groups]) == 200
            self.api[number] = replace(self.api[number], aggregates=tuple(sorted(groups)))

    def _put(self, side: int, number: int, what: str, value: Any) -> int:
        uuid = uuid_of(self.api[number].uuid)
        body = {what: value, "resource_provider_generation": self.sides[side].generation(uuid)}
        return self.sides[side]("PUT", f"/resource_providers/{uuid}/{what}", body).status

    # -- allocations: one consumer for each provider -----------------------------------------------------------------

    @rule(side=sides, number=numbers, wanted=st.dictionaries(classes, st.integers(1, 4), max_size=1))
    def claim(self, side: int, number: int, wanted: dict[int, int]) -> None:
        number = _one_of(self.api, number)
        if number:
            facts, path = self.api[number], f"/allocations/{uuid_of(f'c{number}')}"
            if not wanted:
                status = self.sides[side]("DELETE", path).status
                assert status == (204 if any(_used(facts).values()) else 404)
            else:
                there = {uuid_of(facts.uuid): {"resources": {CLASSES[n]: amount for n, amount in wanted.items()}}}
                body = {"allocations": there, "project_id": "p", "user_id": "u"}
                status = self.sides[side].at("1.27")("PUT", path, body).status
                known = wanted.keys() <= self.names["resource_classes"]
                assert status == (400 if not known else 204 if _has_room(facts, wanted) else 409)
            if status == 204:
                now = {n: (one[0], wanted.get(n, 0), *one[2:]) for n, one in facts.inventories.items()}
                self.api[number] = replace(facts, inventories=now)

    # -- classes and traits ------------------------------------------------------------------------------------------

    @rule(side=sides, kind=kinds, number=numbers)
    def make_name(self, side: int, kind: str, number: int) -> None:
        number = _one_of(CUSTOM - self.names[kind], number)
        if number:
            assert self.sides[side]("PUT", f"/{kind}/{NAMES[kind][number]}").status == 201
            self.names[kind].add(number)

    @rule(side=sides, kind=kinds, number=numbers)
    def delete_name(self, side: int, kind: str, number: int) -> None:
        held = {n for one in self.api.values() for n in (one.traits if kind == "traits" else one.inventories)}
        there = CUSTOM & self.names[kind]
        number = _one_of(there - held or there, number)
        if number:
            status = self.sides[side]("DELETE", f"/{kind}/{NAMES[kind][number]}").status
            assert status == (409 if number in held else 204)
            if number not in held:
                self.names[kind].discard(number)
                self._forget_ids()

    @rule(side=sides, kind=kinds, number=numbers, host=numbers)
    def use_name_that_the_other_process_deletes(self, side: int, kind: str, number: int, host: int) -> None:
        before = set(self.names[kind])
        self.delete_name(1 - side, kind, number)
        self.make_name(1 - side, kind, number)
        gone = before - self.names[kind]
        if kind == "traits":
            self.put_traits(side, host, gone)
        else:
            self.put_inventories(side, host, dict.fromkeys(gone, (9, 0, 1, 9, 1)))


def _one_of(there: Collection[int], number: int) -> int:
    """Pick an element of the collection by `number`; return 0 if the collection is empty."""
    return sorted(there)[number % len(there)] if there else 0


def _used(facts: ProviderRecord) -> dict[int, int]:
    return {n: one[1] for n, one in facts.inventories.items()}


def _has_room(facts: ProviderRecord, wanted: dict[int, int]) -> bool:
    for n, amount in wanted.items():
        capacity, used, low, high, step = facts.inventories.get(n, (0, 0, 1, 0, 1))
        if not low <= amount <= high or amount % step or (amount > used and amount > capacity):
            return False
    return True


@pytest.mark.full
@pytest.mark.parametrize("reused", [False, True], ids=["new ids", "ids that come again"])
def test_responses_match_the_brute_force_search_after_any_changes(reused: bool, tmp_path: Path) -> None:
    template = tmp_path / "template.db"
    database = Database(f"sqlite:///{template}")
    prepare(database)
    create_custom_names(PlacementClient(make_app(database, policy=POLICY)))
    database.dispose()
    machine = type("Machine", (PlacementStateMachine,), {"template": template, "reused": reused})
    often = settings(max_examples=30, stateful_step_count=40, deadline=None, suppress_health_check=list(HealthCheck))
    run_state_machine_as_test(machine, settings=often)
