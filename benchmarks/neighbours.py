"""Real Keystone, Glance and Neutron that serve several compute services, and what those cause them to do."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from benchmarks.target import list_process_tree

_ID = re.compile(r"[0-9a-f-]{32,36}")


@dataclass(frozen=True, slots=True)
class Neighbours:
    """The running services.

    roots: the ids of their top-level processes.
    request_logs: a file for each service, with the method and the URI of one request in each line.
    login: the administrator's OS_* variables.
    options: the lines of a configuration file with which Kilonova uses them.
    """

    roots: tuple[int, ...]
    request_logs: Mapping[str, Path]
    login: dict[str, str]
    options: str

    def cpu(self) -> float:
        """Return the CPU seconds that the services have used so far."""
        return sum(process.cpu for process in list_process_tree(self.roots))

    def count_requests(self) -> Counter[str]:
        """Return how many requests the services have had so far, by service, method and path without ids."""
        return Counter(
            f"{name} {_ID.sub('ID', line.partition('?')[0])}"
            for name, file in self.request_logs.items()
            for line in file.read_text().splitlines()
        )
