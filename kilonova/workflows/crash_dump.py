"""Workflow `crash_dump`, in the server's cell. It does not change the server's vm_state."""

from __future__ import annotations

from kilonova.bus.guest_commands import CommandId, CrashDump, guest_crash_dump
from kilonova.compute.api_context import ApiContext
from kilonova.workflows.engine.commands import command
from kilonova.workflows.engine.step import (
    NOTHING,
    AnyRun,
    NoParams,
    NoState,
    Step,
    Workflow,
    declare,
)


@declare
def crash_dump() -> Workflow[NoParams, NoState]:
    """Trigger a crash dump in a guest's kernel."""
    return Workflow(
        "crash_dump",
        NoParams,
        NoState,
        (
            Step(
                "dump",
                command(guest_crash_dump, build=_build_dump_request, host=_get_host, seconds=600),
                NOTHING,
                why="The guest's kernel decides what it does then. Most write their memory to a disk and reboot.",
            ),
        ),
    )


def _get_host(run: AnyRun) -> str | None:
    return run.order.host


def _build_dump_request(_api: ApiContext, _run: AnyRun, ticket: CommandId) -> CrashDump:
    return CrashDump(ticket)
