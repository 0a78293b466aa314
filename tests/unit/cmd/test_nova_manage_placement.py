"""`nova-manage placement`: translation to `kilonova` commands, exit codes, and aggregate sync."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from kilonova.clients.placement import ProviderConflict, ProviderNotFound
from kilonova.cmd import main, nova_manage
from kilonova.cmd.operate.aggregates_sync import DONE, NO_NODE, NO_PROVIDER, NOT_CHANGED, SEVERAL_NODES, sync
from kilonova.cmd.operate.placement_audit import AuditReport
from kilonova.operate.placement import allocations_from_api
from kilonova.operate.placement.integrity_check import Finding

WRONG = Finding("missing", "server s", "holds nothing")


def translate_arguments(monkeypatch: pytest.MonkeyPatch, *words: str) -> list[str]:
    """Return the `kilonova` arguments that these nova-manage arguments are translated to."""
    asked: list[str] = []

    def run(arguments: list[str]) -> int:
        asked.extend(arguments)
        return 0

    monkeypatch.setattr(main, "main", run)
    assert nova_manage.run(["--config-file", "f", "placement", *words]) == 0
    assert asked.pop(1) == "--config-file"
    assert asked.pop(1) == "f"
    return asked


@pytest.mark.parametrize(
    ("words", "ours"),
    [
        ("audit --verbose", "placement audit --exit-codes audit"),
        ("audit --delete", "placement audit --exit-codes audit --fix --check orphan"),
        ("audit --resource_provider u", "placement audit --exit-codes audit --provider u"),
        ("audit --resource_provider=u", "placement audit --exit-codes audit --provider u"),
        ("heal_allocations", "placement heal --exit-codes heal_allocations --check missing"),
        (
            "heal_allocations --max-count 5 --instance=i --dry-run --skip-port-allocations",
            "placement heal --exit-codes heal_allocations --check missing --max-count 5 --consumer i --dry-run",
        ),
        (
            "heal_allocations --force --instance i",
            "placement heal --exit-codes heal_allocations --check missing --force --check host --check amount"
            " --consumer i",
        ),
        ("sync_aggregates --verbose", "aggregates sync"),
    ],
)
def test_nova_manage_arguments_are_translated(monkeypatch: pytest.MonkeyPatch, words: str, ours: str) -> None:
    assert translate_arguments(monkeypatch, *words.split()) == ours.split()


@pytest.mark.parametrize(
    "words", ["--max-count 0", "--max-count=many", "--max-count", "--cell c --instance i", "--force"]
)
def test_options_that_cannot_be_used_end_with_127_and_a_sentence(
    words: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert nova_manage.run(["placement", "heal_allocations", *words.split()]) == 127
    assert capsys.readouterr().err.startswith("nova-manage: --")


def report(codes: str, *reasons: str, dry_run: bool = False, fix: bool = True, limit: int | None = None) -> int:
    """Return the exit code for findings whose repairs fail with these reasons (empty: the repair succeeds)."""
    made = AuditReport(fix, dry_run, limit=limit, codes=codes)
    for reason in reasons:
        made.add(WRONG, lambda reason=reason: reason)
    return made.show("json")


def test_the_exit_codes_of_audit_are_novas() -> None:
    assert report("audit") == 0
    assert report("audit", "", fix=False) == 3
    assert report("audit", "", "") == 4
    assert report("audit", "", "changed meanwhile") == 3
    failed = AuditReport(True, False, codes="audit", failure="no")
    assert failed.show("json") == 1


def test_the_exit_codes_of_heal_allocations_are_novas() -> None:
    assert report("heal_allocations") == 4
    assert report("heal_allocations", "", "") == 0
    assert report("heal_allocations", "", "", "", limit=2) == 1
    assert report("heal_allocations", "", "no room") == 3
    assert report("heal_allocations", "", dry_run=True) == 0
    failed = AuditReport(True, False, codes="heal_allocations", failure="no")
    assert failed.show("json") == 255


def test_no_more_is_repaired_than_asked_for() -> None:
    made, done = AuditReport(True, False, limit=2), list[int]()

    def repair(number: int) -> str:
        done.append(number)
        return ""

    for number in range(4):
        made.add(WRONG, partial(repair, number))
    assert done == [0, 1]


def test_a_dry_run_plans_no_more_repairs_than_asked_for() -> None:
    made = AuditReport(True, True, limit=1)
    for can in (False, True, True):
        made.add(WRONG, lambda: "never asked", can=can)
    assert [row[-1] for row in made.rows] == ["", "would be repaired", "left: --max-count is reached"]


def test_a_check_that_is_not_asked_for_is_neither_shown_nor_repaired() -> None:
    made = AuditReport(True, False, wants=lambda finding: finding.check == "orphan")
    made.add(WRONG, lambda: "never asked")
    assert (made.rows, made.wrong) == ([], 0)


class FakePlacementAggregates:
    """A fake Placement client for provider aggregates; `busy` is the number of concurrent updates to simulate."""

    def __init__(self, busy: int = 0, **held: set[str]) -> None:
        self.held, self.busy, self.puts = held, busy, 0

    def get_aggregates(self, uuid: str) -> tuple[list[str], int]:
        if uuid not in self.held:
            raise ProviderNotFound(provider=uuid, reason="gone")
        return sorted(self.held[uuid]), 1

    def set_aggregates(self, uuid: str, aggregates: set[str], generation: int) -> int:
        self.puts += 1
        if self.puts <= self.busy:
            raise ProviderConflict(provider=uuid, reason="generation")
        self.held[uuid] = set(aggregates)
        return generation + 1


def mirrored(
    mirror: FakePlacementAggregates, nodes: dict[str, list[str]], *hosts: str, dry_run: bool = False
) -> list[int]:
    aggregate = {"name": "a", "uuid": "A", "hosts": list(hosts)}
    found: Any = mirror
    return [step.code for step in sync([aggregate], nodes, found, dry_run=dry_run)]


def test_a_host_is_put_where_its_aggregate_is_beside_what_it_is_in() -> None:
    mirror = FakePlacementAggregates(p={"B"}, q={"A"})
    assert mirrored(mirror, {"h": ["p"], "i": ["q"]}, "h", "i") == [DONE]
    assert mirror.held == {"p": {"A", "B"}, "q": {"A"}}
    assert mirror.puts == 1


def test_a_dry_run_changes_nothing() -> None:
    mirror = FakePlacementAggregates(p=set())
    assert mirrored(mirror, {"h": ["p"]}, "h", dry_run=True) == [DONE]
    assert mirror.puts == 0


def test_a_provider_that_changes_meanwhile_is_tried_again() -> None:
    mirror = FakePlacementAggregates(busy=2, p=set())
    assert mirrored(mirror, {"h": ["p"]}, "h") == [DONE]
    assert mirror.held == {"p": {"A"}}


def test_aggregate_sync_failures_have_novas_exit_codes() -> None:
    nodes = {"two": ["p", "q"], "lost": ["x"], "busy": ["p"]}
    found = mirrored(FakePlacementAggregates(busy=99, p=set()), nodes, "two", "gone", "lost", "busy")
    assert found == [NOT_CHANGED, NO_NODE, NO_PROVIDER, SEVERAL_NODES], "by the hosts' names"


def test_the_placement_of_another_region_is_not_audited(monkeypatch: pytest.MonkeyPatch) -> None:
    provider = {"uuid": "there", "name": "there", "root_provider_uuid": "there"}
    monkeypatch.setattr(allocations_from_api.HttpPlacement, "list_providers", lambda _self, **_: [provider])
    monkeypatch.setattr(allocations_from_api.HttpAggregates, "get_hosts_by_node", lambda _self: {"here": "host"})
    with pytest.raises(allocations_from_api.RegionsDiffer):
        next(allocations_from_api.iter_pages(None, None))
