"""Runs reconcilers as time passes, and lists and applies their findings as an operator does."""

from __future__ import annotations

from kilonova.bus.calls import Reconcile
from kilonova.conductor.reconciler_loop import INITIAL_DELAY_S, RECONCILERS
from kilonova.conductor.reconcilers.idle_servers import GRACE_S


def reconcile_manually(cloud, name, **choices):
    """Run `kilonova reconcile NAME`, wait for the workflows that it starts, and return its response."""
    response = cloud.rounds.handlers()["reconcile"](cloud.context, Reconcile(name, **choices))
    cloud.run()
    return response


def pending(cloud, name):
    """The findings of a reconciler that wait for an operator."""
    return [one for one in reconcile_manually(cloud, name, dry_run=True).left if one.reason]


def run_twice(cloud, *names):
    """Run reconcilers, all by default, before and after the grace period. Returns the number of repairs."""
    count = 0
    for seconds in (0, GRACE_S + 1):
        cloud.clock.seconds += seconds
        cloud.work()
        for name in names or [row.name for row in RECONCILERS]:
            count += cloud.rounds.run(name)
            cloud.run()
    return count


def apply_findings(cloud, name):
    """Check that a reconciler repairs nothing by itself, then apply its findings. Returns their number."""
    assert run_twice(cloud, name) == 0
    chosen = tuple(one.id for one in pending(cloud, name))
    assert chosen
    return len(reconcile_manually(cloud, name, apply=chosen).done)


def reconcile_for_five_minutes(cloud):
    """Run the reconcilers for five simulated minutes, at the longest intervals that the conductor uses."""
    begun = cloud.clock.seconds
    due = {row.name: begun + INITIAL_DELAY_S + number for number, row in enumerate(RECONCILERS)}
    while (first := min(due.values())) < begun + 300:
        cloud.clock.seconds = max(cloud.clock.seconds, first)
        cloud.work()
        for row in RECONCILERS:
            if due[row.name] <= cloud.clock.seconds:
                cloud.rounds.run(row.name)
                cloud.run()
                due[row.name] = cloud.clock.seconds + row.interval * 1.2
    assert cloud.clock.seconds < begun + 310
