"""RPC calls that list the conductor's reconcilers or run one on demand."""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.bus import calls
from kilonova.bus.calls import ListReconcilers, Reconcile, ReconcileResult, ReconcilerInfo
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context


def list_all(api: ApiContext, ctx: Context) -> tuple[ReconcilerInfo, ...]:
    """Return all reconcilers. Raises Unavailable without a conductor."""
    return api.bus.call(calls.list_reconcilers, ListReconcilers(), ctx=ctx).rows


def run(
    api: ApiContext,
    ctx: Context,
    name: str,
    *,
    dry_run: bool = False,
    apply: Sequence[str] = (),
    apply_all: bool = False,
    no_limit: bool = False,
) -> ReconcileResult:
    """Run a reconciler on a conductor now. The options are the fields of the `Reconcile` message.

    Raises NotFound for an unknown name or id, and Unavailable, Invalid and Conflict.
    """
    return api.bus.call(calls.reconcile, Reconcile(name, dry_run, tuple(apply), apply_all, no_limit), ctx=ctx)
