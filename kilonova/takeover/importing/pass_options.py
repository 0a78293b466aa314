"""The options of a pass of an import."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import field

from kilonova.core.data_classes import dataclass
from kilonova.core.pci.requests import Alias
from kilonova.takeover.importing.host_reports import Fetch
from kilonova.takeover.importing.neighbours import Neighbours
from kilonova.takeover.importing.server_import import ConvertedServer

Progress = Callable[[str, int, int], None]
"""Called with what is being copied, the number that is done, and the total."""


@dataclass(frozen=True)
class PassOptions:
    """How a pass converts and checks servers.

    aliases: `[pci] alias`, which their flavors may name.
    name_template: `[DEFAULT] instance_name_template`.
    set_aside: the hosts whose checks need not pass.
    dry_run: write nothing.
    is_last: ask the neighbours only about servers that have changed, or had a repair or an obstacle, and count
        no history.
    leave_out_damaged: rows that no server needs will not block the switch.
    rewrite: write every server again, also if Nova's rows are unchanged.
    edit: returns what is written in place of a converted server, or None to leave it out.
    """

    neighbours: Neighbours = field(default_factory=Neighbours)
    fetch_reports: Fetch = lambda cell, hosts: ()
    aliases: Mapping[str, Alias] = field(default_factory=dict)
    name_template: str = "instance-%08x"
    set_aside: Collection[str] = ()
    dry_run: bool = False
    is_last: bool = False
    leave_out_damaged: bool = False
    rewrite: bool = False
    edit: Callable[[ConvertedServer], ConvertedServer | None] = lambda server: server
    progress: Progress = lambda what, done, total: None
