"""The checks of `kilonova doctor` for a cloud of `kilonova up`: the facts of `kilonova status`, as findings."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from kilonova.cmd.support import cloud_problems, state_dir
from kilonova.cmd.support.cloud_process import read_state
from kilonova.core.humanize import format_list
from kilonova.operate.doctor.report import Finding
from kilonova.operate.placement.status import Result


def list_findings(path: Path) -> Iterator[Finding]:
    """Yield the findings for the cloud in a state directory."""
    cloud, option = read_state(path), state_dir.format_option(path)
    logs = f"See `kilonova logs{option}`"
    if cloud.state != "ready":
        state = "does not respond" if cloud.state == "silent" else f"is {cloud.state}"
        fix = f"Run `kilonova up{option}`, or name a deployment's file with --config-file"
        yield Finding(
            "cloud", Result.FAILURE, f"The cloud in {path} {state}.", logs if cloud.state != "stopped" else fix
        )
        return
    yield Finding("cloud", Result.SUCCESS, f"It is ready at {cloud.url}. `kilonova status{option}` shows more.")
    problems = cloud_problems.find(path)
    if "unknown" in problems:
        yield Finding("APIs", Result.FAILURE, problems["unknown"], logs)
        return
    faults = [fault["description"] for fault in problems["faults"]]
    for check, found, result, fix in (
        ("hosts that are down", problems["down_hosts"], Result.FAILURE, logs),
        ("disabled hosts", list(problems["disabled_hosts"]), Result.WARNING, f"kilonova host restore HOST{option}"),
        ("servers in ERROR", problems["failed_servers"], Result.WARNING, f"kilonova story SERVER{option}"),
        ("crashed servers", problems["crashed_servers"], Result.WARNING, f"kilonova story SERVER{option}"),
        ("retried operations", problems["retried_errors"], Result.WARNING, logs),
        ("injected faults", faults, Result.WARNING, f"kilonova fault clear{option}"),
    ):
        yield Finding(check, result, format_list(found), fix) if found else Finding(check, Result.SUCCESS, "None.")
