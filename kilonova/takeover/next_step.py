"""Tells the operator what to do next in a takeover, from what the passes and the comparison have stored."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from typing import Any, Final

from kilonova.cells.cell_databases import Cells
from kilonova.db.queries import takeover, way_back
from kilonova.sql.engine import Database
from kilonova.takeover import obstacle_kinds, records
from kilonova.takeover.importing import last_pass
from kilonova.takeover.problems import Report

_NOVA_FILE: Final = ("--config-file", "/etc/nova/nova.conf")
_CHECK_HOST: Final = shlex.join(("kilonova", "import", "host", *_NOVA_FILE, "--dry-run"))
_NOVA_URLS: Final = ("--nova", "http://CONTROLLER:8774/v2.1", "http://CONTROLLER:8775")
_SWITCH: Final = (
    "Check the hosts again. Replace Nova's API and metadata services with Kilonova's, stop Nova's other services on all"
    " machines, and make the last pass. To switch one host at a time, use `kilonova handover start` in its place:"
)
_SHARE: Final = (
    "To switch one host at a time, go on with `kilonova import compare` and `kilonova handover start`. For all hosts"
    " at once: "
)
_START: Final = "Start the API, the metadata service, the conductors, schedulers and console proxies unless they run."
_AGENT: Final = "Its file is that of nova-compute with Kilonova's transport_url, and its log explains a refusal."
_GO_BACK: Final = (
    "Run `kilonova export host --dry-run` on each host, and this command. When they list no obstacle, stop Kilonova and"
    " repeat them without --dry-run:"
)
_GIVE_UP: Final = "The API refuses what Nova cannot store, until `kilonova export give-up`."
_MAX_NAMES: Final = 10


def record(api: Database, report: Report, set_aside: Collection[str], **words: Sequence[str]) -> None:
    """Store the result of a pass.

    words: `files`, the options that name both deployments, and `choices`, its other options. By default the last ones.
    """
    summary = {
        "obstacles": sum(not row.dispensable for row in report.obstacles),
        "leftovers": sum(row.dispensable for row in report.obstacles),
        "can_share": not any(row.kind in obstacle_kinds.OF_WHOLE_CLOUD for row in report.obstacles),
        "unchecked": report.unchecked_hosts,
        "set_aside": sorted(set_aside),
    }
    known = records.read_fact(api, records.LAST_REPORT) or {}
    with api.write() as connection:
        records.write_fact(connection, records.LAST_REPORT, known | summary | words)


def list_names(names: Sequence[str]) -> str:
    """Return the first of some names, and how many others there are."""
    return ", ".join(names[:_MAX_NAMES]) + (f" and {len(names) - _MAX_NAMES} more" if names[_MAX_NAMES:] else "")


def describe(cells: Cells | None, files: Sequence[str]) -> tuple[str, str]:
    """Return the next step as a sentence, and its command if it has one.

    cells: None if Kilonova has no tables yet.
    files: Kilonova's configuration files.
    """
    phase = takeover.get_phase(cells.api) if cells else None
    if cells is None or phase in (None, takeover.COPYING):
        last = (records.read_fact(cells.api, records.LAST_REPORT) if cells else None) or {}
        comparison = records.read_fact(cells.api, records.COMPARISON) if cells else None
        return _before_switch(last, comparison, last.get("files") or [*_NOVA_FILE, *_repeat("--into", files)])
    if phase == takeover.EXPORTED:
        return "Run `kilonova export host` on each host, and start Nova on the new databases.", ""
    if way_back.get(cells.api).frozen:
        export = ("kilonova", "export", "nova", *_repeat("--config-file", files), "--into", "NOVAS_NEW_FILE")
        return _GO_BACK, shlex.join((*export, "--dry-run"))
    if awaited := last_pass.list_awaited_hosts(cells):
        placement = "Start Kilonova's Placement. " if records.read_fact(cells.api, records.PLACEMENT) else ""
        return f"{placement}{_START} Then start the agent on {list_names(awaited)}, on one host first. {_AGENT}", ""
    if phase == takeover.SWITCHED:
        finish = shlex.join(("kilonova", "import", "finish", *_repeat("--config-file", files)))
        doctor = shlex.join(("kilonova", "doctor", *_repeat("--config-file", files)))
        return f"Read the conductors' warnings and what `{doctor}` reports, and end the takeover:", finish
    text = "Nothing remains to be done. Keep Nova's databases as a backup."
    return f"{text} {_GIVE_UP}" if way_back.get(cells.api).state == way_back.KEPT else text, ""


def _before_switch(last: dict[str, Any], comparison: dict[str, Any] | None, files: list[str]) -> tuple[str, str]:
    copy = shlex.join(("kilonova", "import", "nova", *files, *last.get("choices", ())))
    if not last:
        return f"Run `{_CHECK_HOST}` on each compute host, and then copy Nova's databases:", copy
    share = _SHARE if last.get("can_share") else ""
    if last["obstacles"]:
        return f"{share}Follow the remedies of the latest pass's obstacles ({last['obstacles']}), and repeat it:", copy
    if last["unchecked"]:
        return f"{share}Run `{_CHECK_HOST}` on {list_names(last['unchecked'])}, and repeat the pass:", copy
    if comparison is None or comparison["unexplained"]:
        text = (
            "Remove the differences or add --accept, and compare again:"
            if comparison
            else "Compare the copy with Nova:"
        )
        urls = ("--nova", *comparison["nova_urls"]) if comparison and comparison["nova_urls"] else _NOVA_URLS
        return text, shlex.join(("kilonova", "import", "compare", *files, *(url.rstrip("/") for url in urls)))
    leave_out = " --leave-out-damaged" if last["leftovers"] else ""
    return _SWITCH, f"{copy} --final{leave_out}"


def _repeat(option: str, values: Sequence[str]) -> list[str]:
    return [word for value in values for word in (option, value)]
